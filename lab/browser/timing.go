package browser

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// watchScript sets ready to a promise of the time when the first frame in which an expression is truthy was drawn.
const watchScript = `window.ready = new Promise((resolve) => {
	%s
	const watch = () => (%s) ? setTimeout(() => resolve(performance.now())) : requestAnimationFrame(watch);
	requestAnimationFrame(watch);
})`

// timeOpening opens url in a blank tab, and returns the milliseconds until the expression ready is truthy.
func (b *Browser) timeOpening(url, ready string) float64 {
	b.Open("about:blank")
	b.Await(`location.href == "about:blank"`)

	var script struct{ Identifier string }
	b.Call("Page.addScriptToEvaluateOnNewDocument", Params{"source": fmt.Sprintf(watchScript, helpers, ready)}, &script)
	b.Open(url)
	b.Await("await window.ready")
	b.Call("Page.removeScriptToEvaluateOnNewDocument", Params{"identifier": script.Identifier}, nil)
	return b.number("await window.ready")
}

// timeReturn is like timeOpening, for the way to the list in a console that is loaded already.
func (b *Browser) timeReturn(ready string) float64 {
	b.AwaitResponses()
	b.Eval(`(window.began = performance.now(), location.hash = "/clusters", void (`+watchScript+`))`, helpers, ready)
	return b.number("await window.ready - window.began")
}

func (b *Browser) number(expression string) float64 {
	n, err := strconv.ParseFloat(b.Eval("%s", expression), 64)
	b.check(err)
	return n
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// CompareFleets reports how long the console at url takes to open the list, and the overview of the cluster shop, with
// 3 clusters and after grow has made them 300. The overview is usable once the expression overview is truthy.
// "return" is the way from there back to the list, which loads no scripts. All are medians, by the browser's clock.
func CompareFleets(bench *testing.B, url, overview string, grow func()) {
	b := Start(bench)
	overviewURL := strings.Replace(url, "#/clusters", "#/clusters/shop", 1)
	measure := func(clusters, rounds int) map[string][]float64 {
		list := fmt.Sprintf(`find("h2", "Clusters %d") && $(".row-link")`, clusters)
		times := map[string][]float64{}
		for range rounds {
			times["list"] = append(times["list"], b.timeOpening(url, list))
			times["overview"] = append(times["overview"], b.timeOpening(overviewURL, overview))
			times["return"] = append(times["return"], b.timeReturn(list))
		}
		return times
	}

	measure(3, 3) // a browser that has just started is slower, which would flatter the ratio
	few := measure(3, 9)
	grow()
	for page, many := range measure(300, 9) {
		bench.ReportMetric(median(few[page]), page+"-3-ms")
		bench.ReportMetric(median(many), page+"-300-ms")
		bench.ReportMetric(median(many)/median(few[page]), page+"-ratio")
	}
	bench.ReportMetric(0, "ns/op")
}

package gitsync

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
)

func cluster(name string) string {
	return "{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: " + name + "},\n" +
		" spec: {numberOfInstances: 1, postgresql: {version: '17'}}}\n"
}

func file(path, text string) fetch.File { return fetch.File{Path: path, Data: []byte(text)} }

func TestFindOrphans(t *testing.T) {
	keep := file("1.yaml", cluster("shop"))
	previous := []model.GitFile{
		{Path: "1.yaml", Clusters: []string{"shop"}}, {Path: "2.yaml", Clusters: []string{"billing"}},
	}
	for name, c := range map[string]struct {
		files   []fetch.File
		failed  string // a file that parses, but that the API refuses
		noPrune bool
		confirm int
		want    string
	}{
		"removed":             {files: []fetch.File{keep}, want: "billing pending"},
		"without prune":       {files: []fetch.File{keep}, noPrune: true, want: "billing drifted"},
		"moved":               {files: []fetch.File{keep, file("3.yaml", cluster("billing"))}},
		"broken":              {files: []fetch.File{keep, file("2.yaml", "{")}},
		"emptied":             {files: []fetch.File{keep, file("2.yaml", "")}},
		"renamed":             {files: []fetch.File{keep, file("2.yaml", cluster("other"))}, want: "billing pending"},
		"renamed but refused": {files: []fetch.File{keep, file("2.yaml", cluster("other"))}, failed: "2.yaml"},
		"moved and broken":    {files: []fetch.File{keep, file("3.yaml", cluster("billing")+"{")}, want: "billing drifted"},
		"behind a link":       {files: []fetch.File{keep, {Path: "dir", Problem: "link"}}, want: "billing drifted"},
		"other file is bad":   {files: []fetch.File{keep, file("3.yaml", "{")}, want: "billing pending"},
		"all removed":         {want: "billing failed, shop failed"},
		"wrong confirmation":  {confirm: 3, want: "billing failed, shop failed"},
		"confirmed":           {confirm: 2, want: "billing pending, shop pending"},
	} {
		declared, _ := Inspect(c.files)
		v := pruneView{
			sync:     model.GitSync{Config: model.GitConfig{Prune: !c.noPrune}, Run: &model.GitRun{ConfirmPrune: c.confirm}},
			clusters: []string{"billing", "shop"}, declared: declared, files: initialResults(declared, previous),
		}
		for i, d := range declared {
			if d.Err == nil && d.Path != c.failed {
				v.files[i].Clusters = d.Clusters
			}
		}
		var got []string
		for _, o := range findOrphans(v) {
			got = append(got, o.Name+" "+string(o.State))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestMassDeletion(t *testing.T) {
	for of, most := range map[int]int{0: 0, 1: 0, 2: 1, 7: 1, 8: 2, 40: 10, 500: 10} {
		if isMassDeletion(most, of) || (of > 0 && !isMassDeletion(most+1, of)) {
			t.Errorf("the limit for %d clusters is not %d", of, most)
		}
	}
}

// Whatever a repository holds, the status is printable and its messages are bounded.
func FuzzInspect(f *testing.F) {
	f.Add("a.yaml", cluster("shop"))
	f.Add("\x1b[2J\n", "kind: PostgresTeam\n---\nkind: List\nitems: [1, {kind: OperatorConfiguration}]")
	f.Fuzz(func(t *testing.T, path, text string) {
		declared, _ := Inspect([]fetch.File{file(path, text), file("other.yaml", cluster("shop"))})
		status := model.GitStatus{Files: initialResults(declared, nil)}
		for i, d := range declared {
			status.Files[i].Message = fmt.Sprint(d.Err, d.Warnings)
			if d.Err == nil && slices.Contains(d.Clusters, "shop") && slices.Contains(declared[1-i].Clusters, "shop") {
				t.Error("a duplicate is accepted")
			}
		}
		summarize(&status)
		for _, f := range status.Files {
			if strings.ContainsAny(f.Path+f.Message, "\x1b\r\x00") || len(f.Message) > maxMessage+3 {
				t.Errorf("result %q", f.Message)
			}
		}
	})
}

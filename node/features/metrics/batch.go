package metrics

import (
	"maps"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

type labels map[string]string

func (l labels) with(name, value string) labels {
	next := maps.Clone(l)
	next[name] = strings.ToValidUTF8(value, "\uFFFD")
	return next
}

// A batch holds the metrics of one scrape. It is an unchecked [prometheus.Collector].
type batch struct{ metrics []prometheus.Metric }

// Describe implements prometheus.Collector.
func (*batch) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (b *batch) Collect(out chan<- prometheus.Metric) {
	for _, m := range b.metrics {
		out <- m
	}
}

func (b *batch) gauge(name, help string, value float64, l labels) {
	b.add(prometheus.GaugeValue, name, help, value, l)
}

func (b *batch) counter(name, help string, value float64, l labels) {
	b.add(prometheus.CounterValue, name, help, value, l)
}

// optional adds a gauge, or a counter if the name says so, unless value is nil.
func (b *batch) optional(name, help string, value *int64, l labels) {
	switch {
	case value == nil:
	case strings.HasSuffix(name, "_total"):
		b.counter(name, help, float64(*value), l)
	default:
		b.gauge(name, help, float64(*value), l)
	}
}

func (b *batch) add(kind prometheus.ValueType, name, help string, value float64, l labels) {
	desc := prometheus.NewDesc("pgctl_"+name, help, nil, prometheus.Labels(l))
	if m, err := prometheus.NewConstMetric(desc, kind, value); err == nil { // fails only for an invalid label
		b.metrics = append(b.metrics, m)
	}
}

func flag(set bool) float64 {
	if set {
		return 1
	}
	return 0
}

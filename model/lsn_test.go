package model_test

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestHistoryFiles(t *testing.T) {
	for text, want := range map[string]int{
		"":            0,
		"# nothing\n": 0,
		"1\t0/3000000\tno recovery target specified\n\n2\t1/F\treason\n": 2,
		"1\t0/3000000\n1\t0/4000000\n":                                   -1,
		"1\n":                                                            -1,
		"x\t0/1\n":                                                       -1,
		"1\tx\n":                                                         -1,
	} {
		h, err := model.ParseHistory(text)
		if err != nil {
			h = make(model.TimelineHistory, 0)
		}
		if (err != nil) != (want < 0) || (err == nil && len(h) != want) {
			t.Errorf("%q: %v, %v", text, h, err)
		}
	}
}

func FuzzHistory(f *testing.F) {
	f.Add("1\t0/3000000\tno recovery target specified\n\n2\t1/F\treason\n")
	f.Fuzz(func(t *testing.T, text string) {
		h, err := model.ParseHistory(text)
		for n := range h {
			if err == nil && n > 0 && h[n].Timeline <= h[n-1].Timeline {
				t.Errorf("%q: %v", text, h)
			}
		}
	})
}

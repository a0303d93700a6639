package output

import (
	"encoding/json"
	"testing"
)

type hosts struct {
	Index uint64   `json:"index"`
	Hosts []string `json:"hosts,omitempty" output:"items"`
}

func TestDocuments(t *testing.T) {
	for want, values := range map[string][]any{
		`{"items":[]}`:                                  {[]int(nil)},
		`{"index":0,"items":[]}`:                        {hosts{}},
		`{"index":9007199254740993,"items":["a"]}`:      {hosts{1<<53 + 1, []string{"a"}}},
		`{"changed":false,"outcome":"planned"}`:         {nil, Change{Outcome: Planned}},
		`{"changed":true,"items":[1],"outcome":"done"}`: {[]int{1}, Change{Changed: true, Outcome: Done}},
	} {
		d, err := New(values...)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := json.Marshal(d); string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	if _, err := New("text"); err == nil {
		t.Error("a string became a document")
	}
}

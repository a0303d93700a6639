package oracle

import "testing"

func TestGaugeTellsLeaksFromNoise(t *testing.T) {
	leak := []float64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}
	for name, c := range map[string]struct {
		lives [][]float64
		grows bool
	}{
		"steady":                 {lives: [][]float64{{5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5}}},
		"leak":                   {lives: [][]float64{leak}, grows: true},
		"leak below a sawtooth":  {lives: [][]float64{{9, 9, 9, 50, 1, 30, 4, 60, 20, 9, 7, 8}}, grows: true},
		"rising peaks":           {lives: [][]float64{{1, 2, 1, 1, 5, 1, 1, 20, 1, 1, 90, 1}}},
		"fills up to a limit":    {lives: [][]float64{{1, 3, 5, 9, 13, 17, 20, 20, 20, 20, 20, 20}}},
		"within the tolerance":   {lives: [][]float64{{0, 0, 0, 1, 1, 1, 2, 2, 2, 3, 3, 3}}},
		"leak before a restart":  {lives: [][]float64{leak, {1, 1}}, grows: true},
		"higher after a restart": {lives: [][]float64{{1, 1, 1, 1}, {10, 10, 10, 10}, {20, 20, 20, 20}}},
	} {
		gauge := Gauge{Tolerance: 2}
		for life, readings := range c.lives {
			for _, value := range readings {
				gauge.Add(string(rune('a'+life)), value)
			}
		}
		if err := gauge.Check(); (err != nil) != c.grows {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestGaugeMayGrowToItsLimit(t *testing.T) {
	for limit, exceeded := range map[float64]bool{120: false, 90: true} {
		gauge := Gauge{Tolerance: 2, Limit: limit}
		for n := range MinReadings {
			gauge.Add("", float64(10*(n+1)))
		}
		if err := gauge.Check(); (err != nil) != exceeded {
			t.Errorf("limit %.0f: got %v", limit, err)
		}
	}
}

package volumes

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

const gib = 1 << 30

func TestSizing(t *testing.T) {
	upTo := func(maximum string) model.AutoGrow { return model.AutoGrow{Maximum: maximum} }
	type result struct{ required, automatic, grown int64 } // in GiB, like the inputs
	for name, c := range map[string]struct {
		sizing
		want result
	}{
		"full without autoGrow": {sizing{declared: 8, current: 8, used: 8}, result{8, 8, 0}},
		"below the threshold":   {sizing{declared: 8, current: 8, used: 6, autoGrow: upTo("20Gi")}, result{8, 8, 0}},
		"a quarter more":        {sizing{declared: 8, current: 8, used: 7, autoGrow: upTo("20Gi")}, result{8, 10, 0}},
		"at least 1 GiB":        {sizing{declared: 1, current: 1, used: 1, autoGrow: upTo("20Gi")}, result{1, 2, 0}},
		"up to the maximum":     {sizing{declared: 8, current: 8, used: 7, autoGrow: upTo("9Gi")}, result{8, 9, 0}},
		"not yet reported":      {sizing{declared: 8, current: 10, used: 7, autoGrow: upTo("20Gi")}, result{8, 10, 10}},
		"a lowered maximum":     {sizing{declared: 10, current: 10, used: 10, autoGrow: upTo("8Gi")}, result{10, 10, 0}},
		"little set aside":      {sizing{declared: 8, current: 8, setAside: 2, creating: true}, result{8, 8, 0}},
		"room for a new copy":   {sizing{declared: 8, current: 8, setAside: 4, creating: true}, result{14, 8, 0}},
		"at most twice":         {sizing{declared: 8, current: 16, setAside: 14, creating: true}, result{16, 16, 0}},
		"the copy is complete":  {sizing{declared: 8, current: 8, setAside: 4}, result{8, 8, 0}},
		"that room stays local": {sizing{declared: 8, current: 14, setAside: 4, autoGrow: upTo("20Gi")}, result{8, 14, 0}},
	} {
		s := c.sizing
		s.declared = s.declared * gib
		s.current = s.current * gib
		s.used = s.used * gib
		s.setAside = s.setAside * gib
		if got := (result{s.required() / gib, s.automatic() / gib, s.grown() / gib}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDeclaredSizeComesBeforeAnAutomaticStep(t *testing.T) {
	s := sizing{declared: 101 * gib, current: 100 * gib, used: 99 * gib, autoGrow: model.AutoGrow{Maximum: "200Gi"}}
	if got := s.target(); got != s.declared {
		t.Errorf("the first target is %d, want the declared size", got)
	}
	s.current = s.declared
	if s.target() != s.current+s.current/4 {
		t.Errorf("the second target is %d, want a quarter more", s.target())
	}
}

func TestUsageOfDirectoriesIsRoundedByItsOwnSize(t *testing.T) {
	for _, size := range []int64{0, 100 << 30} {
		u := inSteps(model.VolumeUsage{SizeBytes: size, UsedBytes: 47<<20 + 8192})
		if u.UsedBytes != 47<<20 || u.Percent() > 1 {
			t.Errorf("47 MiB of %d: %+v", size, u)
		}
	}
}

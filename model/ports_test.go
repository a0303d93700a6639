package model

import (
	"strings"
	"testing"
)

func TestWithListenAddresses(t *testing.T) {
	for _, c := range []struct{ own, further, want string }{
		{"10.0.0.1", "", "10.0.0.1"},
		{"10.0.0.1", "localhost 10.0.0.1 10.1.0.2", "10.0.0.1 localhost 10.1.0.2"},
		{"10.0.0.1", "127.0.0.1 *", "*"},
		{"10.0.0.1", "::1 0.0.0.0", "0.0.0.0 ::1"},
		{"fd00::1", "0.0.0.0", "fd00::1 0.0.0.0"},
		{"*", "127.0.0.1", "*"},
		{"127.0.0.2", "*", "127.0.0.2"},
	} {
		if got := strings.Join(WithListenAddresses(c.own, strings.Fields(c.further)), " "); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

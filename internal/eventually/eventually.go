// Package eventually lets a test wait for a condition. Conditions run on the caller's goroutine, so they may fail the
// test themselves.
package eventually

import (
	"testing"
	"time"
)

const (
	timeout  = 2 * time.Minute // generous, for busy machines
	maxPause = 10 * time.Millisecond
)

// True polls until holds returns true, and ends the test as failed after two minutes. what names the awaited state.
func True(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if !poll(holds) {
		t.Fatalf("timed out waiting for: %s", what)
	}
}

// TrueOrShow is like True, and adds the result of state to the failure.
func TrueOrShow(t testing.TB, what string, holds func() bool, state func() any) {
	t.Helper()
	if !poll(holds) {
		t.Fatalf("timed out waiting for: %s\n%+v", what, state())
	}
}

// NoError is like True for a check that returns nil on success. The failure shows its last error.
func NoError(t testing.TB, what string, check func() error) {
	t.Helper()
	var err error
	succeeds := func() bool {
		err = check()
		return err == nil
	}
	TrueOrShow(t, what, succeeds, func() any { return err })
}

func poll(holds func() bool) bool {
	deadline := time.Now().Add(timeout)
	for pause := time.Millisecond; !holds(); pause = min(pause*3/2, maxPause) {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

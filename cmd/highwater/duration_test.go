package main

import (
	"strings"
	"testing"
	"time"
)

func TestDurationsTakeDays(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "0.5d": 12 * time.Hour, "90s": 90 * time.Second, "0": 0,
	} {
		if got, err := parseDuration(text); err != nil || got != want {
			t.Errorf("parseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "7", "7days", "1d5", "1d-1h", "1h1d", "-1d", "1..d", "106752d", "106751d24h"} {
		if got, err := parseDuration(text); err == nil {
			t.Errorf("parseDuration(%q) = %v, want an error", text, got)
		}
	}
}

func FuzzDurationsMeanWhatTheyDoInGo(f *testing.F) {
	for _, seed := range []string{"7d", "1.5d3m", "-1h", "106751d23h"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parseDuration(text)
		if strings.Contains(text, "d") {
			if got < 0 {
				t.Errorf("parseDuration(%q) = %v, which has overflowed", text, got)
			}
		} else if want, wantErr := time.ParseDuration(text); got != want || (err == nil) != (wantErr == nil) {
			t.Errorf("parseDuration(%q) = %v, %v; want %v, %v", text, got, err, want, wantErr)
		}
	})
}

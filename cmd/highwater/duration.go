package main

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"time"

	"github.com/alecthomas/kong"
)

// durationFlags lets every flag that takes a duration take days too.
var durationFlags = kong.TypeMapper(reflect.TypeFor[time.Duration](),
	kong.MapperFunc(func(ctx *kong.DecodeContext, target reflect.Value) error {
		var text string
		if err := ctx.Scan.PopValueInto("duration", &text); err != nil {
			return err
		}
		d, err := parseDuration(text)
		target.SetInt(int64(d))
		return err
	}))

var leadingDays = regexp.MustCompile(`^([\d.]+)d(\d.*)?$`)

// parseDuration is time.ParseDuration, but also accepts a leading number of days of 24 hours, as in 7d or 1d12h.
func parseDuration(text string) (time.Duration, error) {
	days, rest := "0", text
	if m := leadingDays.FindStringSubmatch(text); m != nil {
		days, rest = m[1], "0s"+m[2]
	}
	perDay, daysErr := time.ParseDuration(days + "h")
	d, err := time.ParseDuration(rest)
	if daysErr != nil || err != nil || perDay > (math.MaxInt64-max(d, 0))/24 {
		return 0, fmt.Errorf("expected duration such as 500ms, 30s, 1h30m or 7d, but got %q", text)
	}
	return 24*perDay + d, nil
}

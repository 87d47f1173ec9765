// Package jsonint parses integers however a JSON library writes them.
package jsonint

import (
	"math"
	"strconv"
	"strings"
)

// Parse parses a JSON value that is exactly an integer, such as 15000, 15000.0 or 1.5e4.
func Parse(value string) (int64, bool) {
	if n, err := strconv.ParseInt(value, 10, 64); err == nil {
		return n, true
	}
	f, err := strconv.ParseFloat(value, 64)
	if err != nil || math.Abs(f) > 1<<53 {
		return 0, false
	}
	// ParseFloat may have rounded the value, and int64 drops any fraction. The value is exactly n only if both have the
	// same significant digits.
	n := int64(f)
	mantissa, _, _ := strings.Cut(strings.ToLower(value), "e")
	digits := strings.Replace(mantissa, ".", "", 1)
	return n, strings.Trim(digits, "-0") == strings.Trim(strconv.FormatInt(n, 10), "-0")
}

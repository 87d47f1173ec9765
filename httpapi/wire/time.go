package wire

import (
	"fmt"
	"time"
)

// Time is a wall-clock time in a response: RFC 3339 in UTC, always with three fractional digits. It is informational,
// and no decision depends on it.
type Time time.Time

// IsZero reports whether the time is unset. Responses omit such a time.
func (t Time) IsZero() bool { return time.Time(t).IsZero() }

// String formats the time as responses do.
func (t Time) String() string { return string(t.append(nil)) }

// append appends the formatted time to b. It adds the milliseconds itself, because package time has a fast path only
// for the standard layout.
func (t Time) append(b []byte) []byte {
	b = time.Time(t).UTC().AppendFormat(b, time.RFC3339)
	ms := time.Time(t).Nanosecond() / 1e6
	return append(b[:len(b)-1], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z')
}

// MarshalText writes the time; see [Time].
func (t Time) MarshalText() ([]byte, error) { return t.append(nil), nil }

// UnmarshalText reads any RFC 3339 time.
func (t *Time) UnmarshalText(b []byte) error {
	parsed, err := time.Parse(time.RFC3339Nano, string(b))
	if err != nil {
		return fmt.Errorf("%q is not an RFC 3339 timestamp", b)
	}
	*t = Time(parsed)
	return nil
}

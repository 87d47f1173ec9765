package lease

import "strconv"

// Token is a fencing token: a number larger than every token that the cluster issued before it. Zero means "no token".
// A token orders writers; it does not authenticate them.
type Token int64

// MaxToken is the largest token, 10^15 - 1. It is exact as an IEEE 754 double, an SQL bigint and an HTTP
// structured-field integer (RFC 9651, section 3.3.1). Once it is issued, acquires fail with
// CodeTokensExhausted.
const MaxToken Token = 999_999_999_999_999

// Valid reports whether t is between 1 and MaxToken.
func (t Token) Valid() bool { return t >= 1 && t <= MaxToken }

func (t Token) String() string { return strconv.FormatInt(int64(t), 10) }

// ParseToken parses decimal digits without sign, leading zeros, exponent or white space. field is what an error message
// calls the value.
func ParseToken(field, s string) (Token, error) {
	n, err := strconv.ParseUint(s, 10, 64) // accepts only digits
	if err != nil || s[0] == '0' || n > uint64(MaxToken) {
		return 0, badToken(field)
	}
	return Token(n), nil
}

// CheckToken returns a CodeBadRequest error if t is not valid.
func CheckToken(field string, t Token) error {
	if !t.Valid() {
		return badToken(field)
	}
	return nil
}

func badToken(field string) error {
	return BadRequest(field, "must be an integer from 1 to %d", int64(MaxToken))
}

const (
	// FloorShift defines the automatic floor: (Unix seconds + 1) << FloorShift.
	FloorShift = 18
	// TokensPerSecond limits the average rate of the token counter and of each sequence without an explicit start.
	// This keeps issued values below the automatic floor of a cluster that is rebuilt later.
	TokensPerSecond = 1 << FloorShift
)

// AutoFloor returns the floor of a cluster bootstrapped at the given time. A new cluster waits one second before its
// first grant, so that a cluster which replaces it within the same second cannot repeat its tokens.
func AutoFloor(unixSeconds int64) Token { return Token((unixSeconds + 1) << FloorShift) }

// Package awschunked finds the data in a request body with S3's encoding aws-chunked.
//
// Such a body is a series of chunks, each with a line of the form "SIZE[;EXTENSION]\r\n", SIZE bytes of data and "\r\n".
// SIZE is hexadecimal. A chunk without data ends the series, and trailers may follow it.
package awschunked

import (
	"math"
	"strconv"
)

type state int

const (
	inSize state = iota
	inExtension
	beforeNewline
	inData
	afterData
	beforeNextChunk
	lost // no longer following the framing: after the last chunk, or a malformed byte
)

// Counter counts the data in a body. The zero value is at the body's start.
type Counter struct {
	state state
	size  int64 // how many bytes of the chunk's data remain
}

// Count consumes the next bytes of the body, and returns how many of them a store may take for data. From the first
// malformed byte, and after the last chunk, every byte counts.
func (c *Counter) Count(p []byte) (data int) {
	for len(p) > 0 {
		switch c.state {
		case lost:
			return data + len(p)
		case inData:
			n := int(min(c.size, int64(len(p))))
			data, p, c.size = data+n, p[n:], c.size-int64(n)
			if c.size == 0 {
				c.state = afterData
			}
		default:
			if c.state = c.next(p[0]); c.state != lost {
				p = p[1:]
			}
		}
	}
	return data
}

// next returns the state after a byte of the framing.
func (c *Counter) next(b byte) state {
	switch {
	case c.state == afterData && b == '\r':
		return beforeNextChunk
	case c.state == beforeNextChunk && b == '\n':
		return inSize
	case c.state == beforeNewline && b == '\n' && c.size > 0:
		return inData
	case c.state > inExtension, b == '\n':
		return lost
	case b == '\r':
		return beforeNewline
	case b == ';', c.state == inExtension:
		return inExtension
	}
	digit, err := strconv.ParseUint(string(b), 16, 4)
	if err != nil || c.size > math.MaxInt64>>4 {
		return lost
	}
	c.size = c.size<<4 | int64(digit)
	return inSize
}

package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

// A follower keeps one connection to the leader, and sends everything that is queued in one frame. A frame is
// its length (uint32, big endian) followed by varints and bytes:
//
//	requests: term, count, then for each: id, kind, length, data
//	outcomes: for each: id, outcome, length, data
//
// A node that does not lead in that term rejects the requests. It never forwards them again.
const (
	fullFrame    = 1 << 20          // once a frame has this many bytes, further items wait for the next frame
	maxFrame     = 16 << 20         // the limit on a frame's bytes, which leaves room for the largest response
	frameTimeout = 10 * time.Second // the time limit for writing one frame
	maxSent      = 200_000          // the limit on outstanding requests on one connection
)

// noticeID marks a message that the leader sends to a follower without a request, when a queued acquire is granted or
// stops waiting. Its data is the ID of that acquire, followed by the result. No request has this ID, so a node of an
// older release ignores the message as a response to an unknown request.
const noticeID = 0

var (
	errFrame     = errors.New("malformed frame")
	errTruncated = fmt.Errorf("%w: truncated", errFrame)
)

func appendRequests(dst []byte, calls []*call) []byte {
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.AppendUvarint(dst, calls[0].term)
	dst = binary.AppendUvarint(dst, uint64(len(calls)))
	for _, c := range calls {
		dst = appendItem(dst, c.id, byte(c.kind), c.data)
	}
	binary.BigEndian.PutUint32(dst, uint32(len(dst)-4))
	return dst
}

// appendItem encodes a request with its kind, or a response with its outcome.
func appendItem(dst []byte, id uint64, tag byte, data []byte) []byte {
	dst = append(binary.AppendUvarint(dst, id), tag)
	return append(binary.AppendUvarint(dst, uint64(len(data))), data...)
}

// readFrame returns the body of the next frame in a new slice.
func readFrame(r io.Reader) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxFrame {
		return nil, fmt.Errorf("%w: %d bytes exceed the limit of %d", errFrame, size, maxFrame)
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(r, frame)
	return frame, err
}

// frameReader parses a frame. After the first error it returns zero values.
type frameReader struct {
	b   []byte
	err error
}

func (f *frameReader) more() bool { return f.err == nil && len(f.b) > 0 }

func (f *frameReader) finish() error {
	if f.err == nil && len(f.b) > 0 {
		f.err = fmt.Errorf("%w: %d trailing bytes", errFrame, len(f.b))
	}
	return f.err
}

// take returns the next n bytes, which alias the frame.
func (f *frameReader) take(n uint64) (v []byte) {
	if n > uint64(len(f.b)) {
		f.b, f.err = nil, errTruncated
		return nil
	}
	v, f.b = f.b[:n:n], f.b[n:]
	return v
}

func (f *frameReader) uvarint() uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.b, f.err = nil, errTruncated
		return 0
	}
	f.b = f.b[n:]
	return v
}

func (f *frameReader) byte() byte {
	if v := f.take(1); v != nil {
		return v[0]
	}
	return 0
}

// bytes reads a length-prefixed slice.
func (f *frameReader) bytes() []byte { return f.take(f.uvarint()) }

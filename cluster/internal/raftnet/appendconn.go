package raftnet

import (
	"bufio"
	"cmp"
	"errors"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// appendConn is the client's end of a connection with several AppendEntries requests in flight. One goroutine may send
// while another receives. The server is raft.NetworkTransport, which responds in order. Raft's own pipelining client is
// not used, because it gives requests of all sizes the same deadline.
type appendConn struct {
	net.Conn
	buffer  *bufio.Writer
	encoder *codec.Encoder
	decoder *codec.Decoder
}

func newAppendConn(conn net.Conn) *appendConn {
	buffer := bufio.NewWriterSize(conn, 64<<10)
	var format codec.MsgpackHandle
	format.TimeNotBuiltin = true // as Raft encodes times by default
	return &appendConn{
		Conn:    conn,
		buffer:  buffer,
		encoder: codec.NewEncoder(buffer, &format),
		decoder: codec.NewDecoder(bufio.NewReader(conn), &codec.MsgpackHandle{}),
	}
}

func (c *appendConn) send(req *raft.AppendEntriesRequest) error {
	return cmp.Or(c.buffer.WriteByte(appendEntriesRPC), c.encoder.Encode(req), c.buffer.Flush())
}

func (c *appendConn) receive() (resp raft.AppendEntriesResponse, err error) {
	var refusal string
	if err = c.decoder.Decode(&refusal); err == nil {
		err = c.decoder.Decode(&resp)
	}
	if err == nil && refusal != "" {
		err = errors.New(refusal)
	}
	return resp, err
}

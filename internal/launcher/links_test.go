package launcher

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// This test sends from n1 to n2 over links that are cut in one direction and then healed.
func TestLinksCanBeCutOneWayAndHealed(t *testing.T) {
	l := NewLinks()
	defer func() { testkit.Must(t, l.Close()) }()
	n2, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer n2.Close()
	addr, err := l.Listen("n2", n2.Addr().String())
	testkit.Must(t, err)
	dialled, err := net.Dial("tcp", addr)
	testkit.Must(t, err)
	defer dialled.Close()
	who := `{"server_id":"n1.0123"}`
	hello := append([]byte{'H', 'W', 1, 'R'}, binary.BigEndian.AppendUint32(nil, uint32(len(who)))...)
	_, err = dialled.Write(append(hello, who...))
	testkit.Must(t, err)
	accepted, err := n2.Accept()
	testkit.Must(t, err)
	defer accepted.Close()
	from1, from2 := bufio.NewReader(accepted), bufio.NewReader(dialled)
	got, err := from1.Peek(len(hello) + len(who))
	testkit.Must(t, err)
	if string(got) != string(hello)+who {
		t.Errorf("n2 heard %q", got)
	}
	_, err = from1.Discard(len(got))
	testkit.Must(t, err)

	hears := func(r *bufio.Reader, want string) {
		t.Helper()
		if got, err := r.ReadString('\n'); err != nil || got != want+"\n" {
			t.Errorf("heard %q, %v; want %q", got, err, want)
		}
	}
	l.Cut("n1", "n2")
	fmt.Fprintln(dialled, "held back")
	fmt.Fprintln(accepted, "the other way is whole")
	hears(from2, "the other way is whole")
	testkit.Must(t, accepted.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	if b, err := from1.Peek(1); err == nil {
		t.Errorf("%q came over a cut link", b)
	}
	testkit.Must(t, accepted.SetReadDeadline(time.Time{}))
	l.Heal()
	hears(from1, "held back")

	l.Delay(100 * time.Millisecond)
	sent := time.Now()
	fmt.Fprintln(dialled, "late")
	hears(from1, "late")
	if took := time.Since(sent); took < 100*time.Millisecond {
		t.Errorf("it took %v", took)
	}
	testkit.Must(t, dialled.Close())
	if _, err := from1.ReadByte(); err == nil {
		t.Error("an end did not come through")
	}
}

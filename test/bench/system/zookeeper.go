package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"
)

// ZooKeeper runs ZooKeeper with its sample configuration, which includes fsync, and the heap limit of its
// start script. It has no connection limit and no admin server.
type ZooKeeper struct {
	Jar string
}

const zooKeeperConfig = `tickTime=2000
initLimit=10
syncLimit=5
forceSync=yes
maxClientCnxns=0
admin.enableServer=false
`

// SharedPlacements has single nodes only, because a session uses one connection.
func (ZooKeeper) SharedPlacements() []Placement { return []Placement{SharedLeader, SharedFollower} }

func (z ZooKeeper) configure(_ context.Context, _ string, nodes []*Node) error {
	for _, n := range nodes {
		config := zooKeeperConfig
		for _, member := range nodes {
			peerAddr := member.advertised
			if member == n { // it listens at its own entry
				peerAddr = n.peerAddr
			}
			_, votePort, _ := net.SplitHostPort(member.voteAddr)
			config += fmt.Sprintf("server.%d=%s:%s;%s\n", member.id, peerAddr, votePort, member.addr)
		}
		n.command = []string{
			"java", "-Xmx1000m", "-XX:-UsePerfData", "-cp", z.Jar,
			"org.apache.zookeeper.server.quorum.QuorumPeerMain", n.dir + ".cfg",
		}
		if err := errors.Join(
			os.WriteFile(n.dir+".cfg", []byte(config+"dataDir=./"+n.name()+"\n"), 0o600),
			os.WriteFile(filepath.Join(n.dir, "myid"), []byte(strconv.Itoa(n.id)), 0o600),
		); err != nil {
			return err
		}
	}
	return nil
}

var zooKeeperStatus = regexp.MustCompile(`Zxid: (\w+)\nMode: (leader|follower)`)

func (ZooKeeper) status(ctx context.Context, n *Node) (status, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.addr)
	if err != nil {
		return status{}, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return status{}, err
	}
	response, err := io.ReadAll(conn)
	if err != nil {
		return status{}, err
	}
	match := zooKeeperStatus.FindStringSubmatch(string(response))
	if match == nil {
		return status{}, fmt.Errorf("srvr returned %q", response)
	}
	zxid, err := strconv.ParseInt(match[1], 0, 64)
	return status{leader: match[2] == "leader", term: int(zxid >> 32)}, err
}

// Package java runs the tests of the Java libraries that need nodes and databases.
package java

import (
	"io"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/pgtest"
)

var must, run = testkit.Must, testbin.Run

// libraries is the directory of the parent pom.xml.
var libraries = testkit.Path("clients/java")

// shortLivedJVM reduces the CPU time of a JVM that spends most of it starting.
const shortLivedJVM = "JAVA_TOOL_OPTIONS=-XX:+UseSerialGC -XX:TieredStopAtLevel=1"

// jdbcURL returns the URL with which the user app reaches a database.
func jdbcURL(t *testing.T, address string) string {
	u, err := url.Parse(strings.Replace(address, "postgres://", "postgresql://", 1))
	must(t, err)
	u.User, u.RawQuery = nil, "user=app&password=app"
	return "jdbc:" + u.String()
}

// startReplica starts a standby on which replaying what a pause has held back cancels no query.
func startReplica(t *testing.T, primary *pgtest.Server) *pgtest.Server {
	return primary.Standby(t, "max_standby_streaming_delay=-1")
}

func endpoints(node string) string { return "HIGHWATER_ENDPOINTS=" + node }

// overTCP returns a TCP address that leads to a Unix socket, which JDBC drivers cannot dial.
func overTCP(t *testing.T, socket string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	forward := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			driver, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("unix", socket)
			if err != nil {
				driver.Close()
				continue
			}
			go forward(server, driver)
			go forward(driver, server)
		}
	}()
	return listener.Addr().String()
}

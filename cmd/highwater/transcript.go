package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"text/template"

	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/lease"
)

// printTranscript prints example commands that can be copied unchanged, because they have the path by which this binary
// was started. "go run" deletes its binary, so in that case the examples begin with a build.
func printTranscript(w io.Writer, c *server.DevCluster) {
	first, other := c.Members[0].URL, c.Members[len(c.Members)-1].URL
	invoice := lease.Token(42)
	if !c.Temporary {
		invoice += c.LastToken() // a name that is unused even if the examples ran before on the same data
	}
	command, build := os.Args[0], false
	if madeByGoRun(command) {
		command, build = "./highwater", true
	}
	err := devTranscript.Execute(w, map[string]any{
		"Command": command, "Build": build,
		"Members": c.Members, "DataDir": c.DataDir, "Temporary": c.Temporary,
		"Any": first, "Other": other,
		"Name": fmt.Sprintf("invoices/%d", invoice), "OtherName": fmt.Sprintf("invoices/%d", invoice+1),
		"Endpoints": strings.Join(c.Endpoints(), ","),
		"Initial":   c.InitialCluster(),
	})
	if err != nil {
		fmt.Fprintln(w, err)
	}
}

// madeByGoRun reports whether a binary is in the temporary directory of "go run", go-build…/b001/exe.
func madeByGoRun(path string) bool {
	exe := filepath.Dir(path)
	return filepath.Base(exe) == "exe" && strings.HasPrefix(filepath.Base(filepath.Dir(filepath.Dir(exe))), "go-build")
}

// devTranscript is the text that dev prints at startup. Only its commands are indented by four spaces, and the tests
// run those lines.
var devTranscript = template.Must(template.New("dev").Parse(`Highwater is ready, {{len .Members}} node{{if gt (len .Members) 1}}s{{end}} in this process.

{{range .Members}}  {{.ID}}  {{.URL}}
{{end}}
Data: {{.DataDir}}{{if .Temporary}} (removed on exit){{end}}. Press Ctrl-C to stop.

Try this in another terminal. worker-A acquires a lease, and keeps its token:

    LEASE=$(curl -s {{.Any}}/v1/leases/{{.Name}} -d '{"holder":"worker-A","ttl_ms":60000}'); echo "$LEASE"
    TOKEN=$(echo "$LEASE" | sed 's/.*"token":\([0-9]*\).*/\1/')

worker-B asks another node for the same lease and gets 409, lease-held:

    curl -s {{.Other}}/v1/leases/{{.Name}} -d '{"holder":"worker-B"}'

worker-A releases, and worker-B acquires with a larger token:

    curl -s -X DELETE "{{.Any}}/v1/leases/{{.Name}}?token=$TOKEN"
    curl -s {{.Other}}/v1/leases/{{.Name}} -d '{"holder":"worker-B","ttl_ms":5000}'

worker-A can no longer renew, and gets 410, lease-lost:

    curl -s -X PUT {{.Any}}/v1/leases/{{.Name}} -d "{\"token\":$TOKEN}"

The same from the command line:
{{if .Build}}
    go build -o {{.Command}} ./cmd/highwater{{end}}
    export HIGHWATER_ENDPOINTS={{.Endpoints}}
    TOKEN=$({{$.Command}} acquire {{.OtherName}} --holder worker-A --ttl 30s)
    {{$.Command}} list
    {{$.Command}} token $TOKEN
    {{$.Command}} release {{.OtherName}} --token $TOKEN
    {{$.Command}} next orders --count 3
    {{$.Command}} status
{{if gt (len .Members) 1}}
These nodes share one process. To kill a leader, stop this cluster and start
one process per node:

{{$initial := .Initial}}{{range .Members}}    {{$.Command}} serve --node-id {{.ID}} --data-dir ./{{.ID}} --http-addr {{.HTTPAddr}} --cluster-addr {{.ClusterAddr}} --initial-cluster {{$initial}} &
{{end}}
Find the leader with status, kill it (kill -9 %2 for the shell's second job) and
acquire again. Another node takes over, leases survive, and tokens keep increasing.

    {{$.Command}} status
    {{$.Command}} acquire {{.Name}}
{{end}}`))

//go:build slow

package scenarios

import (
	"strings"
	"testing"
)

func TestTypeScriptFencesAWriteOnEachRuntime(t *testing.T) {
	t.Parallel()
	const others = nodeTools + "/runtimes/node_modules"
	commands := map[string]string{
		"node": "node",
		"bun":  "set -- " + others + `/@oven/*/bin/bun; "$1" --no-install`,
		"deno": "set -- " + others + `/@deno/*/deno; "$1" run --cached-only --allow-{net,env,read,sys}`,
	}
	for runtime := range commands {
		env := []string{startCluster(t, 1).via(0), guardedPostgres(t), "DO_NOT_TRACK=1", "DENO_NO_UPDATE_CHECK=1"}
		out := run(t, append(env, "PAGE="+typeScriptPage), "bash", "-c", commands[runtime]+` "$0" "$PAGE"`, nodeScript(t, "smoke.js"))
		if out != "ok\n" {
			t.Errorf("smoke.js printed %q on %s, want ok", out, runtime)
		}
	}
}

func TestTypeScriptLibrariesBehindPgBouncer(t *testing.T) {
	t.Parallel()
	database := strings.TrimPrefix(guardedPostgres(t), "POSTGRES_URL=")
	env := []string{"POSTGRES_URL=" + pooled(t, database), "PRISMA_MODULES=" + nodeTools + "/prisma/node_modules"}
	// PgBouncer 1.18 mishandles the ordinary queries of postgres.js, which describes a statement before it runs it.
	run(t, env, "node", "--test-skip-pattern=^(postgres|drizzle-postgres-js)$", nodeScript(t, "recipes.test.js"), typeScriptPage)
}

package main

import (
	"slices"
	"strings"
	"testing"
)

func TestHelpCommandPrintsWhatTheFlagDoes(t *testing.T) {
	for _, command := range []string{"", "lock", "serve", "fence", "fence install"} {
		words := strings.Fields(command)
		// The parser exits after it has printed the help.
		if got, want := canonicalArgs(newParser(t.Context(), &streams{}), append([]string{"help"}, words...)), append(words, "--help"); !slices.Equal(got, want) {
			t.Errorf("help %s became %q, want %q", command, got, want)
		}
	}
	expect(t, exitUsage, `did you mean "lock"?`, "help", "lokc")
}

func TestEndpointsMayPrecedeTheCommand(t *testing.T) {
	t.Parallel()
	endpoint := startSingle(t)
	expect(t, exitDone, "acquired a", "--endpoints", endpoint, "acquire", "a")
	expect(t, exitDone, "leader", "--endpoints="+endpoint, "node", "list")
	expect(t, exitHeld, "held by", "--endpoints", endpoint, "lock", "a", "--", "echo", "--endpoints", "\xff")
	expect(t, exitUsage, "unknown flag --endpoints", "--endpoints", endpoint, "version")
	expect(t, exitUsage, `did you mean "acquire"?`, "--endpoints", endpoint, "aquire", "a")
	expect(t, exitUsage, "--endpoints", "--endpoints")
}

func TestUnlockLeadsToReleaseAndRevoke(t *testing.T) {
	for _, args := range []string{"unlock", "unlock a", "help unlock", "--endpoints=http://127.0.0.1:1 unlock a"} {
		got := expect(t, exitUsage, "highwater release NAME", strings.Fields(args)...)
		if !strings.Contains(got, "highwater revoke NAME") || strings.Contains(got, `"lock"`) {
			t.Errorf("highwater %s printed %q, want revoke too, and not lock", args, got)
		}
	}
}

func TestSequenceFlagKeepsItsName(t *testing.T) {
	for _, name := range []string{" x", `"x"`, "x "} {
		command, err := parse(newParser(t.Context(), &streams{}), []string{"finish-recovery", "--sequence", name + "=1"})
		must(t, err)
		if got := command.Selected().Target.Interface().(finishRecovery).Sequence[0].Name; got != name {
			t.Errorf("--sequence %q names %q", name+"=1", got)
		}
	}
}

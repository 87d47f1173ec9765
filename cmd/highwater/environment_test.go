package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// parseWith parses a command line with some variables, as NAME=VALUE.
func parseWith(t *testing.T, line string, variables ...string) error {
	for _, entry := range variables {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv(name, value)
	}
	_, err := parse(newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}), strings.Fields(line))
	return err
}

func TestVariableThatSetsNoFlagIsRefused(t *testing.T) {
	const node = " --node-id=n1 --data-dir=data"
	for variable, line := range map[string]string{
		"HIGHWATER_RESOURCE=exports/a": "fence reset file:marks --from-authority --yes",
		"HIGHWATER_CHECK=true":         "serve" + node,
		"HIGHWATER_PAUSE=false":        "recover" + node,
		"HIGHWATER_NO_PAUSE=true":      "recover" + node,
		"HIGHWATER_FROM_BACKUP=file":   "recover" + node,
		"HIGHWATER_DRY_RUN=1":          "apply --yes",
		"HIGHWATER_CLUSTER=yes":        "health",
		"HIGHWATER_REPLACING=7":        "lock a -- true",
	} {
		t.Run(variable, func(t *testing.T) {
			must(t, parseWith(t, line))
			name, _, _ := strings.Cut(variable, "=")
			if err := parseWith(t, line, variable); err == nil || !strings.Contains(err.Error(), name+" in the environment") {
				t.Errorf("%s: %v, want an error that names the variable", line, err)
			}
		})
	}
}

func TestVariableThatChangesNothingIsAccepted(t *testing.T) {
	const node = " --node-id=n1 --data-dir=data"
	for variable, line := range map[string]string{
		"HIGHWATER_RESOURCE=exports/a":       "fence reset file:marks --from-authority --resource=exports/b",
		"HIGHWATER_RESOURCE=":                "fence reset file:marks --from-authority",
		"HIGHWATER_CHECK=false":              "serve" + node,
		"HIGHWATER_PAUSE=true":               "recover" + node,
		"HIGHWATER_WAIT=1m":                  "health", // in a job of lock
		"HIGHWATER_VERSION=v1.2.3":           "status",
		"HIGHWATER_ENDPOINTS=http://n1:8400": "chaos",
	} {
		t.Run(variable, func(t *testing.T) { must(t, parseWith(t, line, variable)) })
	}
}

// A flag that reads a variable of another name would refuse the one that the manual gives.
func TestEveryVariableIsNamedAfterItsFlag(t *testing.T) {
	for _, command := range newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}).Model.Leaves(true) {
		for _, flag := range command.Flags {
			if want := variableOf(flag.Name); len(flag.Envs) > 0 && !slices.Contains(flag.Envs, want) {
				t.Errorf("%s --%s reads %v, want %s", command.Path(), flag.Name, flag.Envs, want)
			}
		}
	}
}

func TestVariablesOfANodeOrALockStopNoOtherCommand(t *testing.T) {
	commands := newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}).Model.Leaves(true)
	var inherited []string
	for _, command := range commands {
		if path := command.Path(); path == "serve" || path == "lock" {
			for _, flag := range command.Flags {
				inherited = append(inherited, flag.Envs...)
			}
		}
	}
	refused := func(flag *kong.Flag) bool {
		return len(flag.Envs) == 0 && !slices.Contains(harmlessIfIgnored, flag.Name)
	}
	for _, command := range commands {
		for _, flag := range command.Flags {
			if refused(flag) && slices.Contains(inherited, variableOf(flag.Name)) {
				t.Errorf("%s refuses %s, which it can inherit; want it read, or in harmlessIfIgnored", command.Path(), variableOf(flag.Name))
			}
		}
	}
}

// kubernetesLinks are the variables of a Service named highwater, whose port is named api.
var kubernetesLinks = []string{
	"HIGHWATER_SERVICE_HOST=127.0.0.1", "HIGHWATER_SERVICE_PORT=8400", "HIGHWATER_SERVICE_PORT_API=8400",
	"HIGHWATER_PORT=tcp://127.0.0.1:8400", "HIGHWATER_PORT_8400_TCP=tcp://127.0.0.1:8400", "HIGHWATER_PORT_8400_TCP_PROTO=tcp",
	"HIGHWATER_PORT_8400_TCP_PORT=8400", "HIGHWATER_PORT_8400_TCP_ADDR=127.0.0.1",
}

func TestKubernetesServiceLinksAffectNoCommand(t *testing.T) {
	must(t, parseWith(t, "dev", kubernetesLinks...))
	parser := newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard})
	if unknown := unknownSettings(parser); len(unknown) > 0 {
		t.Errorf("a node warns of %v, want no warning", unknown)
	}
	for _, command := range parser.Model.Leaves(true) {
		for _, flag := range slices.Concat(command.AllFlags(false)...) {
			variable := variableOf(flag.Name)
			if (serviceLinks.MatchString(variable) || strings.HasSuffix(variable, "_PORT")) && (len(flag.Envs) > 0 || !isServiceLink(variable)) {
				t.Errorf("%s --%s reads or refuses %s, which Kubernetes can set", command.Path(), flag.Name, variable)
			}
		}
	}
}

func TestPortVariableWithANumberSetsThePort(t *testing.T) {
	if err := parseWith(t, "dev", "HIGHWATER_PORT=70000"); err == nil || !strings.Contains(err.Error(), "--port: must be") {
		t.Errorf("dev: %v, want an error about the range of --port", err)
	}
}

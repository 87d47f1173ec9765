package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/plant"
)

// build compiles the simulation's test binary, and writes it to dir. The flag -without selects a deliberate bug, to
// test that the simulation finds it. If that flag is set, the binary includes all bugs that it can select.
//
// The binary normally gets a Go runtime that is patched to be deterministic (seededRuntime). If the patches do not fit
// the toolchain, build fails for -replay and -twice. In other modes it uses the ordinary runtime, and unseeded says
// why.
func build(ctx context.Context, dir string, o options) (program string, unseeded, err error) {
	program = filepath.Join(dir, "cluster.test")
	compile := func(overlay plant.Overlay) error {
		if o.without != "" {
			if err := overlay.Plant(".", plant.Simulation); err != nil {
				return err
			}
		}
		flag, err := overlay.Write(dir)
		if err == nil {
			_, err = runGo(ctx, "test", "-c", "-vet=off", "-ldflags=-w", flag, "-o", program, "./cluster")
		}
		return err
	}
	overlay, unseeded := seededOverlay(ctx)
	if unseeded == nil {
		// Try to compile with the patched runtime. That can fail although the patches were applied: they may not
		// compile, and Go refuses to overlay files of a toolchain that it has downloaded to the module cache.
		unseeded = compile(overlay)
	}
	if unseeded == nil {
		return program, nil, nil
	}
	unseeded = fmt.Errorf("cannot replay seeds with this Go toolchain: %w", unseeded)
	if o.replay || o.twice {
		return "", nil, unseeded
	}
	return program, unseeded, compile(plant.Overlay{})
}

// seededOverlay applies seededRuntime to the source of the go command's toolchain.
func seededOverlay(ctx context.Context) (plant.Overlay, error) {
	root, err := runGo(ctx, "env", "GOROOT")
	overlay := plant.Overlay{}
	return overlay, cmp.Or(err, overlay.Edit(filepath.Join(root, "src", "runtime"), seededRuntime...))
}

func runGo(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "CGO_ENABLED=0"), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

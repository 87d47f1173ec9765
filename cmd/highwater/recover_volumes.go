package main

import (
	"cmp"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/lease"
)

// volumeCommands are what deploy/helm/recover runs in pods, so that it only has to drive kubectl. A command's result is
// the word after "result: " in its output, which the script passes on without reading it.
type volumeCommands struct {
	CheckStarts checkVolumeStarts `cmd:"" help:"Refuse a start that an earlier recovery has used. The result is the next --earlier."`
	Inspect     inspectVolume     `cmd:"" help:"Read a stopped node's data directory. The result is an argument of choose."`
	Choose      chooseVolume      `cmd:"" help:"Decide which data the recovery begins from. The result is the survivor, if any."`
	SetAside    setVolumeAside    `cmd:"" help:"Move a stopped node's files below lost+found."`
}

func printEncoded(out *streams, result any) error {
	text, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return out.print(nil, func(w io.Writer) { fmt.Fprintln(w, "result:", base64.StdEncoding.EncodeToString(text)) })
}

func decodeResult(word string, result any) error {
	text, err := base64.StdEncoding.DecodeString(word)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, result)
}

func refusalOf(reasons []string) error {
	if reasons == nil {
		return nil
	}
	return errors.New(strings.Join(reasons, "; "))
}

type checkVolumeStarts struct {
	Sequence []startArg `sep:"none" env:"-" placeholder:"NAME=START" help:"As for finish-recovery."`
	Earlier  string     `env:"-" help:"The result for the last recovery that was resumed."`
}

// Validate is called by kong.
func (c *checkVolumeStarts) Validate() error { return checkStarts(c.Sequence) }

func (c *checkVolumeStarts) Run(out *streams) error {
	earlier := map[string]lease.Token{}
	if c.Earlier != "" {
		if err := decodeResult(c.Earlier, &earlier); err != nil {
			return fmt.Errorf("--earlier: %w", err)
		}
	}
	var reasons []string
	next := maps.Clone(earlier)
	for _, s := range startsOf(c.Sequence) {
		reasons, next[s.Name] = append(reasons, s.WhyItRepeats(earlier)...), s.Value
	}
	if err := refusalOf(reasons); err != nil {
		return err
	}
	return printEncoded(out, next)
}

type inspectVolume struct {
	DataDir  string `required:"" help:"The node's data directory."`
	NodeID   string `name:"node-id" required:"" help:"The node's --node-id."`
	LogStore string `enum:"wal,bolt" default:"wal" help:"The node's --log-store."`
}

func (i *inspectVolume) Run(out *streams) error {
	disk := recovery.Disk{Node: i.NodeID}
	hasData, err := cluster.HasData(i.DataDir)
	if err == nil && hasData {
		var found cluster.Recovered
		found, err = cluster.Recover(cluster.Recovery{
			NodeID: i.NodeID, DataDir: i.DataDir, LogStore: cluster.LogStore(i.LogStore), DryRun: true, Logger: hclog.NewNullLogger(),
		})
		disk.Report = reportOf(found)
	}
	if err != nil {
		disk = recovery.Disk{Node: i.NodeID, Problem: strings.ToValidUTF8(err.Error(), "?")}
	}
	return printEncoded(out, disk)
}

type chooseVolume struct {
	Volumes     []string `arg:"" optional:"" help:"The results of inspect."`
	Survivor    string   `env:"-" help:"As for apply."`
	Rebuild     bool     `env:"-" help:"The new cluster begins from a backup, or from nothing."`
	DiscardData bool     `env:"-" help:"As for apply."`
}

func (c *chooseVolume) Run(out *streams) error {
	disks := make([]recovery.Disk, len(c.Volumes))
	for i, word := range c.Volumes {
		if err := decodeResult(word, &disks[i]); err != nil {
			return fmt.Errorf("volume %d: %w", i+1, err)
		}
	}
	choice := recovery.Source{Survivor: c.Survivor, Rebuilds: c.Rebuild, DiscardData: c.DiscardData}.Choose(disks)
	return cmp.Or(out.print(nil, func(w io.Writer) {
		for _, d := range disks {
			if r := d.Report; r.FoundCluster != "" {
				fmt.Fprintf(w, "%s: cluster %s, term %d, index %d, %s\n", d.Node, r.FoundCluster, r.Term, r.Index, r.Age(time.Now()))
			} else {
				fmt.Fprintf(w, "%s: %s\n", d.Node, cmp.Or(d.Problem, "empty"))
			}
		}
		if choice.Newer != nil {
			fmt.Fprintln(w, "warning:", recovery.PassesOver(choice.Survivor, choice.Newer))
		}
		fmt.Fprintln(w, "result:", choice.Survivor)
	}), refusalOf(choice.Refusals))
}

type setVolumeAside struct {
	DataDir string `required:"" help:"The node's data directory."`
}

// Run uses the same place as apply: every release ignores lost+found, and a mount point cannot be renamed.
func (s *setVolumeAside) Run(out *streams) error {
	entries, err := os.ReadDir(s.DataDir)
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == lostAndFound })
	if err != nil || len(entries) == 0 {
		return err
	}
	parent := filepath.Join(s.DataDir, lostAndFound)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	target, err := os.MkdirTemp(parent, "highwater-"+time.Now().UTC().Format("20060102T150405Z")+".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Rename(filepath.Join(s.DataDir, e.Name()), filepath.Join(target, e.Name())); err != nil {
			return err
		}
	}
	if err := errors.Join(durable.SyncDir(target), durable.SyncDir(parent), durable.SyncDir(s.DataDir)); err != nil {
		return err
	}
	return out.print(nil, func(w io.Writer) { fmt.Fprintln(w, "result:", target) })
}

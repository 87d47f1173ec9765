//go:build unix

package launcher

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/quorum"
)

// Agree checks that the running nodes have not diverged. It waits until they have applied the same log entry, and
// compares the running hashes (digests) that they report, and then checksums of their whole states. It checks nothing
// unless a majority is running.
func (c *Cluster) Agree(ctx context.Context) error {
	if err := c.agree(ctx, "logs", func(i int) (uint64, string, error) {
		v, err := c.View(ctx, i)
		if err == nil && v.Leader == "" {
			err = errors.New("no known leader")
		}
		return v.AppliedIndex, v.Digest, err
	}); err != nil {
		return err
	}
	return c.agree(ctx, "states", func(i int) (uint64, string, error) { return c.stateChecksum(ctx, i) })
}

// agree polls until all running nodes report the same log index, and fails if their checksums at an index differ.
func (c *Cluster) agree(ctx context.Context, what string, poll func(i int) (uint64, string, error)) error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		var mu sync.Mutex
		var polling sync.WaitGroup
		running, byIndex := 0, map[uint64]map[string][]string{} // index → checksum → nodes
		for i, n := range c.nodes {
			if !c.active(i) {
				continue
			}
			running++
			polling.Go(func() {
				index, sum, err := poll(i)
				if err != nil {
					return
				}
				mu.Lock()
				defer mu.Unlock()
				if byIndex[index] == nil {
					byIndex[index] = map[string][]string{}
				}
				byIndex[index][sum] = append(byIndex[index][sum], n.id)
			})
		}
		polling.Wait()
		if running < quorum.Of(len(c.nodes)) {
			return nil
		}
		for index, bySum := range byIndex {
			if len(bySum) > 1 {
				return fmt.Errorf("the %s up to entry %d differ: %v", what, index, bySum)
			}
			for _, nodes := range bySum {
				if len(nodes) == running {
					return nil
				}
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%d nodes did not reach the same log index: %v", running, byIndex)
		}
	}
}

// stateChecksum returns the checksum of a node's state and its log index, from a local backup. A backup consists of a
// magic number and version, the length of a JSON header, that header, its checksum, and the state.
func (c *Cluster) stateChecksum(ctx context.Context, i int) (index uint64, sum string, err error) {
	resp, err := c.open(ctx, i, "/v1/cluster/backup?stale=true")
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	prefix := make([]byte, 9)
	if _, err := io.ReadFull(resp.Body, prefix); err != nil {
		return 0, "", err
	}
	header := make([]byte, min(binary.BigEndian.Uint32(prefix[5:]), 1<<20)+8) // the header and its 8-byte checksum
	if _, err := io.ReadFull(resp.Body, header); err != nil {
		return 0, "", err
	}
	var h struct {
		Index uint64 `json:"index"`
	}
	if err := json.Unmarshal(header[:len(header)-8], &h); err != nil {
		return 0, "", err
	}
	all := sha256.New()
	_, err = io.Copy(all, resp.Body)
	return h.Index, hex.EncodeToString(all.Sum(nil)[:8]), err
}

package cluster

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

const floorHint = "pass --token-floor N with N above the largest known token (see highwater fence floor)"

// Restore verifies a backup and merges what must never go back: the token counter, sequences and history. Nothing
// changes until its last log entry, which ends all leases, sessions and waits. The leases' resources stay blocked
// until their deadlines; see [lease.RestoreHolder]. It returns when grants have resumed.
func (n *Node) Restore(ctx context.Context, file io.Reader, r lease.RestoreRequest) (lease.Restored, error) {
	var none lease.Restored
	spool, err := n.spool(file)
	if err != nil {
		return none, err
	}
	defer spool.Close()
	header, contents, err := InspectBackup(spool)
	if err != nil {
		return none, lease.BadRequest("file", "%v", err)
	}
	level, err := n.featureLevel(ctx, contents.FeatureLevel)
	if err != nil {
		return none, err
	}
	if contents.FeatureLevel > level {
		return none, refuse(fmt.Sprintf("the backup is at feature level %d, but the cluster is at %d",
			contents.FeatureLevel, level), "upgrade every node first")
	}
	if _, err := n.restoreFloor(ctx, header, r); err != nil {
		return none, err
	}

	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return none, err
	}
	buffered := bufio.NewReaderSize(spool, 64<<10)
	if _, err := ReadBackupHeader(buffered); err != nil {
		return none, err
	}
	final := fsm.Restore{Delay: autoFloorDelay}
	rand.Read(final.Restore[:])
	rand.Read(final.Generation[:])
	if err := fsm.RestoreRecords(buffered, contents.found, func(chunk []byte) error {
		stage := fsm.Stage{Restore: final.Restore, Number: final.Chunks, Records: chunk}
		_, err := n.write(ctx, stage)
		final.Chunks++
		return err
	}); err != nil {
		return none, err
	}
	// Compute the floor again: staging can take minutes.
	if final.AtLeast, err = n.restoreFloor(ctx, header, r); err != nil {
		return none, err
	}
	if err := n.catchUp(ctx); err != nil { // a follower may not have applied the latest grants
		return none, err
	}
	done := lease.Restored{Ended: n.machine.Info().Leases, BlockedFor: n.machine.LongestBlock()}
	if err := n.applyRestore(ctx, final); err != nil {
		return none, err
	}
	n.logger.Info("restored a backup",
		"cluster_id", header.ClusterID, "taken_at", header.TakenAt, "index", header.Index)
	if done.Frozen, err = n.frozenSequences(ctx); err != nil {
		return done, n.failure(ctx, err, true)
	}
	done.Floor, err = n.awaitGranting(ctx)
	return done, err
}

// applyRestore writes the last entry. The state recognizes a retry only until the next restore, so a refusal says nothing
// about an earlier attempt.
func (n *Node) applyRestore(ctx context.Context, final fsm.Command) error {
	encode, err := n.encoder(ctx, final)
	if err != nil {
		return err
	}
	_, uncertain, err := n.send(ctx, requestFor(final), encode)
	if refusal, ok := errors.AsType[*lease.Error](err); ok && uncertain && refusal.Code == lease.CodeRefused {
		refusal.Procedure = "run the restore again"
		return n.unsettled(refusal)
	}
	return err
}

func (n *Node) frozenSequences(ctx context.Context) (names []string, err error) {
	for p := (lease.Page{Limit: lease.MaxPage}); ; {
		sequences, more, _, err := n.ListSequences(ctx, p, false)
		if err != nil {
			return names, err
		}
		for _, q := range sequences {
			if q.Frozen {
				names = append(names, q.Name)
			}
			p.After = q.Name
		}
		if !more {
			return names, nil
		}
	}
}

// spoolStep is how many bytes are spooled between checks of free space.
const spoolStep = 8 << 20

// spool copies file to an unlinked temporary file, so that a crash leaves nothing behind, and rewinds it.
func (n *Node) spool(file io.Reader) (_ *os.File, err error) {
	f, err := os.CreateTemp(n.cfg.DataDir, "restore-*.tmp")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()
	if err := os.Remove(f.Name()); err != nil {
		return nil, err
	}
	for {
		if full := n.store.CheckSpace(false); full != nil {
			return nil, refuse("cannot store the file: "+full.Error(), "free some space, or use another node")
		}
		_, err := io.CopyN(f, file, spoolStep)
		var failed *fs.PathError
		switch {
		case err == io.EOF:
			_, err = f.Seek(0, io.SeekStart)
			return f, err
		case errors.As(err, &failed) && failed.Op == "write":
			return nil, err
		case errors.As(err, new(*lease.Error)):
			return nil, err // the sender lost its permission
		case err != nil:
			return nil, lease.BadRequest("file", "is not a valid backup: %v", err)
		}
	}
}

// restoreFloor checks a restore and returns its minimum floor. The state machine also stays above the live
// counter and the backup's.
func (n *Node) restoreFloor(ctx context.Context, h BackupHeader, r lease.RestoreRequest) (lease.Token, error) {
	if own := n.store.Identity().ClusterID; h.ClusterID != own && !r.OtherCluster {
		return 0, refuse(fmt.Sprintf("the backup is from cluster %s, not %s", h.ClusterID, own),
			"make sure that the other cluster never runs again, then restore with --other-cluster")
	}
	live, err := n.GetFloor(ctx)
	if err != nil {
		return 0, err
	}
	auto, err := n.autoFloor()
	if err != nil && r.AtLeast == 0 {
		return 0, refuse(err.Error(), "set the clocks, or "+floorHint)
	}
	if h.LastToken > auto && h.LastToken > live.LastToken && r.AtLeast <= h.LastToken {
		return 0, refuse(
			fmt.Sprintf("the backup's last token, %d, is above the automatic floor, %d", h.LastToken, auto), floorHint)
	}
	if limit := max(auto, live.LastToken, h.LastToken) + lease.MaxRaise; r.AtLeast > limit && !r.Force {
		return 0, floorTooHigh("token_floor", limit)
	}
	return max(auto, r.AtLeast), nil
}

// BlockLeasesOf blocks the resources of a backup's leases for what remains of their time, by the wall clock. It is for a
// new cluster that is about to restore that backup, which must be valid.
func (n *Node) BlockLeasesOf(ctx context.Context, file io.Reader) error {
	header, err := ReadBackupHeader(file)
	if err != nil {
		return err
	}
	state, err := fsm.ReadSnapshot(file)
	if err != nil {
		return err
	}
	age := max(0, n.cfg.Now().Sub(header.TakenAt)).Truncate(time.Millisecond)
	byOwner := map[string][]fsm.Command{}
	for b := range state.Blocks() {
		if b.For > age {
			byOwner[b.Owner] = append(byOwner[b.Owner], fsm.Acquire{
				Resources: b.Resources, Holder: lease.RestoreHolder, TTL: lease.MinTTL.Milliseconds(),
				MinHold: int32(min(b.For-age, lease.MaxMinHold).Milliseconds()),
			})
		}
	}
	for owner, commands := range byOwner {
		for batch := range slices.Chunk(commands, blocksPerBatch) {
			done, err := n.write(ctx, fsm.Batch{Commands: batch, Caller: lease.Caller{Name: owner}})
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(done.Batch, func(r fsm.Result) bool { return r.Err != nil }); i >= 0 {
				n.logger.Error(notAllBlocked, "error", done.Batch[i].Err) // a full memory budget must not prevent a rebuild
				break
			}
		}
	}
	return nil
}

// blocksPerBatch keeps an entry within a few MiB, even if each lease has the most and the longest names.
const blocksPerBatch = 128

package s3

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/lease"
)

// resetPrefix begins the keys of the objects that record resets of marks. The keys sort in order of time.
const resetPrefix = "reset/"

// Above returns the marks that are larger than limit, including the minimum mark.
func (s *Store) Above(ctx context.Context, limit lease.Token) (all []fence.NamedMark, err error) {
	guard, err := s.installed(ctx)
	if err != nil {
		return nil, err
	}
	add := func(p pointer) error {
		if token := lease.Token(p.Number); token > limit {
			all = append(all, fence.NamedMark{Resource: p.Resource, Token: token})
		}
		return nil
	}
	_ = add(guard)
	err = s.pointers(ctx, add)
	for resource, token := range guard.Announced {
		m := fence.NamedMark{Resource: resource, Token: lease.Token(token)}
		if m.Token > limit && !slices.Contains(all, m) {
			all = append(all, m)
		}
	}
	return all, err
}

// Reset records r in the bucket, and lowers the marks that r lists. The resources' data stays unchanged. It returns the
// marks that it lowered, even with an error.
func (s *Store) Reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	if _, err := s.installed(ctx); err != nil {
		return nil, err
	}
	record := func(entry fence.ResetRecord) error {
		text, err := json.Marshal(entry)
		if err != nil {
			return err
		}
		key := resetPrefix + entry.At.Format("20060102T150405.000000Z-") + rand.Text()
		return s.put(ctx, key, bytes.NewReader(text), len(text), "")
	}
	return resets.Run(r, resets.User(), record, func(m fence.NamedMark) (bool, error) { return s.lower(ctx, m, r.To) })
}

func (s *Store) lower(ctx context.Context, m fence.NamedMark, to lease.Token) (bool, error) {
	key := guardKey
	if m.Resource != "" {
		key = markPrefix + writer.FileName(m.Resource)
	}
	announced, err := s.modify(ctx, guardKey, func(guard *pointer) bool {
		if guard.Announced[m.Resource] != int64(m.Token) {
			return false
		}
		guard.Announced[m.Resource] = int64(to)
		return true
	})
	if err != nil {
		return false, err
	}
	stored, err := s.modify(ctx, key, func(p *pointer) bool {
		listed := p.Number == int64(m.Token)
		p.Mark = fence.Mark{Number: int64(to)}
		return listed
	})
	return announced || stored, err
}

func (s *Store) recentResets(ctx context.Context) (all []fence.ResetRecord, err error) {
	var keys []string
	err = s.list(ctx, resetPrefix, func(key string) error {
		keys = append(keys, key)
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, key := range resets.Recent(keys) {
		text, _, err := s.get(ctx, key, maxPointer)
		if err != nil {
			return nil, err
		}
		var entry fence.ResetRecord
		if json.Unmarshal(text, &entry) == nil { // skip an object that is not the record of a reset
			all = append(all, entry)
		}
	}
	return all, nil
}

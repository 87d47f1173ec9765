package fsm

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/highwater/highwater/lease"
)

// filled returns a state with n live leases. Their names, holders and request IDs are realistic, and they have no
// metadata.
func filled(tb testing.TB, n int) *State {
	tb.Helper()
	s := New()
	apply := func(commands ...Command) {
		tb.Helper()
		data := entryOf(1, int64(s.index)*1000, 1_700_000_000_000, commands...)
		out, err := s.Apply(s.index+1, 1, data)
		if err != nil {
			tb.Fatal(err)
		}
		for _, r := range out.Results {
			if r.Err != nil {
				tb.Fatal(r.Err)
			}
		}
	}
	apply(SetFloor{Floor: 1 << 40})
	for i := 0; i < n; {
		var commands []Command
		for ; i < n && len(commands) < 10_000; i++ {
			// Scatter the names like real ones. Sorted input would flatter the tree.
			j := uint32(i) * 2654435761
			commands = append(commands, Acquire{
				Resources: []string{fmt.Sprintf("invoices/%010d", j)},
				Holder:    fmt.Sprintf("worker-%03d.example", i%1000),
				TTL:       lease.MaxTTL.Milliseconds(),
				Request:   lease.RequestID{byte(i), byte(i >> 8), byte(i >> 16), 1},
			})
		}
		apply(commands...)
	}
	return s
}

// entryOf encodes an entry.
func entryOf(term uint64, now, wall int64, commands ...Command) []byte {
	encoded := make([][]byte, len(commands))
	for i, c := range commands {
		encoded[i] = AppendCommand(nil, c)
	}
	return AppendEntry(nil, term, now, wall, encoded...)
}

const million = 1_000_000

// BenchmarkMemory measures what the state machine keeps for one lease, all
// views included, filled by entries and after a restore.
//
//	go test ./fsm -run '^$' -bench Memory -benchtime 1x
func BenchmarkMemory(b *testing.B) {
	var snapshot bytes.Buffer
	b.Run("filled", func(b *testing.B) {
		for b.Loop() {
			before := liveHeap()
			s := filled(b, million)
			b.ReportMetric(float64(liveHeap()-before)/million, "B/lease")
			snapshot.Reset()
			if _, err := s.Snapshot().WriteTo(&snapshot); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("restored", func(b *testing.B) {
		for b.Loop() {
			before := liveHeap()
			s, err := ReadSnapshot(bytes.NewReader(snapshot.Bytes()))
			if err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(liveHeap()-before)/million, "B/lease")
			runtime.KeepAlive(s)
		}
	})
}

// BenchmarkSnapshot writes and reads a snapshot of a million leases.
func BenchmarkSnapshot(b *testing.B) {
	s := filled(b, million)
	var file bytes.Buffer
	if _, err := s.Snapshot().WriteTo(&file); err != nil {
		b.Fatal(err)
	}
	b.Run("take", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			s.Snapshot()
		}
	})
	b.Run("write", func(b *testing.B) {
		b.SetBytes(int64(file.Len()))
		for b.Loop() {
			if _, err := s.Snapshot().WriteTo(io.Discard); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(file.Len())/million, "B/lease")
	})
	b.Run("read", func(b *testing.B) {
		b.SetBytes(int64(file.Len()))
		for b.Loop() {
			if _, err := ReadSnapshot(bytes.NewReader(file.Bytes())); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // pools take two cycles to empty
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// nextEntry encodes the entry that follows s by a millisecond.
func nextEntry(s *State, commands ...Command) []byte {
	return entryOf(1, s.now+1, 1_700_000_000_000+s.now, commands...)
}

// mustApply applies an entry whose commands must all succeed.
func mustApply(tb testing.TB, s *State, data []byte) {
	out, err := s.Apply(s.index+1, 1, data)
	if err != nil {
		tb.Fatal(err)
	}
	var check func([]Result)
	check = func(results []Result) {
		for i := range results {
			if results[i].Err != nil {
				tb.Fatal(results[i].Err)
			}
			check(results[i].Batch)
		}
	}
	check(out.Results)
}

// churn returns commands that acquire 32 new names and then release them.
func churn(s *State, keyed bool) []Command {
	commands := make([]Command, 64)
	for i := range 32 {
		token := s.counter + lease.Token(i) + 1
		name := fmt.Sprintf("jobs/%010d", uint32(token)*2654435761)
		a := Acquire{Resources: []string{name}, Holder: fmt.Sprintf("worker-%03d.example", i), TTL: 15_000}
		if keyed {
			a.Request, a.Key = lease.RequestID{1}, randomKey()
		}
		commands[i], commands[32+i] = a, Release{Resource: name, Token: token}
	}
	return commands
}

func randomKey() lease.Key { return lease.Key{Text: rand.Text(), Payload: [16]byte{1}} }

func keyedBatch(s *State) []Command {
	return []Command{Batch{Commands: churn(s, false), Key: randomKey()}}
}

// churned returns a state at the newest feature level with n live leases, a full history and full events.
func churned(tb testing.TB, n int) *State {
	s := filled(tb, n)
	mustApply(tb, s, nextEntry(s, RaiseLevel{NewestLevel}))
	for s.endings < 2*lease.MaxHistory {
		mustApply(tb, s, nextEntry(s, churn(s, false)...))
	}
	return s
}

// BenchmarkChurnMemory measures what remains after leases have ended.
func BenchmarkChurnMemory(b *testing.B) {
	b.Run("history+events", func(b *testing.B) {
		for b.Loop() {
			before := liveHeap()
			s := churned(b, 0)
			b.ReportMetric(float64(liveHeap()-before)/(1<<20), "MiB")
			runtime.KeepAlive(s)
		}
	})
	keys := func(name string, commands func(*State) []Command) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				s := churned(b, 0)
				for range 5000 {
					mustApply(b, s, nextEntry(s, commands(s)...))
				}
				full, n := liveHeap(), s.Info().Keys
				mustApply(b, s, entryOf(1, s.now+keyRetention+1, 0))
				b.ReportMetric(float64(full-liveHeap())/float64(n), "B/key")
				runtime.KeepAlive(s)
			}
		})
	}
	keys("acquire", func(s *State) []Command { return churn(s, true) })
	keys("batch of 64", keyedBatch)
}

// BenchmarkApply applies entries to a state with 100,000 other leases. A figure is for one entry, which has 64
// operations unless it is empty.
func BenchmarkApply(b *testing.B) {
	snapshot := bytesOf(b, churned(b, 100_000))
	load := func(b *testing.B) *State {
		s, err := ReadSnapshot(bytes.NewReader(snapshot))
		if err != nil {
			b.Fatal(err)
		}
		return s
	}
	run := func(name string, commands func(*State) []Command) {
		b.Run(name, func(b *testing.B) {
			// Record the log first, so that encoding is not measured.
			s, log := load(b), make([][]byte, b.N)
			for i := range log {
				log[i] = nextEntry(s, commands(s)...)
				mustApply(b, s, log[i])
			}
			s = load(b)
			b.ReportAllocs()
			b.ResetTimer()
			for _, data := range log {
				mustApply(b, s, data)
				s.Info()
			}
		})
	}
	run("empty", func(*State) []Command { return nil })
	run("acquire+release", func(s *State) []Command { return churn(s, false) })
	run("keyed", func(s *State) []Command { return churn(s, true) })
	run("batch", keyedBatch)
	run("handover", handovers)
	run("renew", func(s *State) (commands []Command) {
		for i := range uint32(64) {
			n := (uint32(s.index)*64 + i) % 100_000
			name := fmt.Sprintf("invoices/%010d", n*2654435761)
			commands = append(commands, Renew{Resource: name, Token: s.floor + lease.Token(n) + 1})
		}
		return commands
	})
	run("next", func(*State) []Command { return slices.Repeat([]Command{Next{Sequence: "orders", Count: 1}}, 64) })
}

// handovers returns commands that pass one resource through a queue of 32 requests.
func handovers(s *State) []Command {
	commands := make([]Command, 64)
	for i := range 32 {
		request := lease.RequestID{1, byte(i)}
		commands[i] = Acquire{Resources: []string{"hot"}, Holder: "w", TTL: 15_000, Wait: 1000, Request: request}
		commands[32+i] = Release{Resource: "hot", Token: s.counter + lease.Token(i) + 1}
	}
	return commands
}

// BenchmarkReplay applies a log that grants a million leases in batches.
func BenchmarkReplay(b *testing.B) {
	log := [][]byte{entryOf(1, 0, 0, SetFloor{Floor: 1 << 40})}
	for n := 0; n < million; n += lease.MaxOperations {
		var batch Batch
		for i := range lease.MaxOperations {
			name := fmt.Sprintf("invoices/%010d", uint32(n+i)*2654435761)
			batch.Commands = append(batch.Commands, Acquire{Resources: []string{name}, Holder: "w", TTL: 3_600_000})
		}
		log = append(log, entryOf(1, int64(n/100), 1_700_000_000_000, batch))
	}
	b.ReportAllocs()
	for b.Loop() {
		s := New()
		for _, data := range log {
			mustApply(b, s, data)
		}
	}
}

func BenchmarkQuery(b *testing.B) {
	s := churned(b, 100_000)
	for name, q := range map[string]Query{
		"ended":  GetToken{Token: s.counter - 1000},
		"places": Places{Requests: []lease.RequestID{{9}}},
		"events": Events{After: lease.EventID{Generation: s.generation, Index: s.index, N: 60}, Limit: 100},
		"lease":  GetLease{Resource: fmt.Sprintf("invoices/%010d", 0)},
		"token":  GetToken{Token: 1<<40 + 1},
		"list":   ListLeases{lease.Page{Prefix: "invoices/", Limit: lease.DefaultPage}},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if a := s.Query(q); a.Err != nil {
					b.Fatal(a.Err)
				}
			}
		})
	}
}

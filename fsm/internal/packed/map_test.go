package packed

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// checkMap compares every way of reading v with want.
func checkMap(t *testing.T, v MapView, want map[string]Record) {
	keys := slices.Sorted(maps.Keys(want))
	for _, skip := range []int{0, len(keys) / 2} {
		from := ""
		if skip > 0 {
			from = keys[skip-1] + "\x00"
		}
		var got []string
		for key, value := range v.From(from) {
			stored, ok := v.Get(string(key))
			if !ok || stored != value || value != want[string(key)] || v.Rank(string(key)) != skip+len(got) {
				t.Errorf("key %q has the wrong value or rank", key)
				return
			}
			got = append(got, string(key))
		}
		if !slices.Equal(got, keys[skip:]) || v.Len() != len(keys) || v.Rank(from) != skip {
			t.Errorf("from %q: %d of %d keys, want %d of %d", from, len(got), v.Len(), len(keys)-skip, len(keys))
		}
	}
	if len(keys) > 0 && (string(v.AppendMin(nil)) != keys[0] || string(v.AppendMax(nil)) != keys[len(keys)-1]) {
		t.Errorf("the keys range from %q to %q", v.AppendMin(nil), v.AppendMax(nil))
	}
}

// mirror applies each write to a Map and to a built-in map.
type mirror struct {
	Map
	want map[string]Record
}

// write sets key, or deletes it if value is nil.
func (m *mirror) write(t *testing.T, key string, value []byte) {
	want, existed := m.want[key]
	if got, ok := m.Get(key); got != want || ok != existed {
		t.Fatalf("key %q has %q, %v; want %q, %v", key, got, ok, want, existed)
	}
	var got Record
	var ok bool
	if value == nil {
		got, ok = m.Delete(key)
		delete(m.want, key)
	} else {
		got, ok = m.Set(key, value)
		m.want[key] = Record(value)
	}
	if got != want || ok != existed {
		t.Fatalf("key %q had %q, %v; want %q, %v", key, got, ok, want, existed)
	}
}

func number(n int) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }

func TestMapAndItsFrozenViewsMatchABuiltInMap(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	var random *rand.Rand
	steps := testkit.ByTier(t, 0, 3000, 20_000)
	for name, newKey := range map[string]func(step int) string{
		"ascending":   number,
		"descending":  func(step int) string { return number(-step) },
		"long prefix": func(step int) string { return fmt.Sprint(step%3, strings.Repeat("x", 500), random.Int()) },
		"long suffix": func(int) string { return fmt.Sprint(random.Int(), strings.Repeat("x", 500)) },
		"zero bytes": func(int) string {
			return strings.ReplaceAll(fmt.Sprintf("%016b", random.IntN(1<<16)), "0", "\x00")[:random.IntN(17)]
		},
	} {
		t.Run(name, func(t *testing.T) {
			random = rand.New(rand.NewPCG(1, 2))
			var readers sync.WaitGroup
			defer readers.Wait()
			m := mirror{want: map[string]Record{}}
			var keys []string
			for step := 0; step < steps || len(keys) > 0; step++ {
				value := fmt.Append(nil, step, strings.Repeat("v", 10_000>>random.IntN(100)))
				switch action := random.IntN(10); {
				case len(keys) == 0 || step < steps && action < 7:
					keys = append(keys, newKey(step))
					m.write(t, keys[len(keys)-1], value)
				case action == 7:
					m.write(t, keys[random.IntN(len(keys))], value)
				default:
					i := random.IntN(len(keys)) * random.IntN(2)
					m.write(t, keys[i], nil)
					keys[i] = keys[0]
					keys = keys[1:]
				}
				if step%(steps/5) == 0 {
					view, want := m.Freeze(), maps.Clone(m.want)
					readers.Go(func() { checkMap(t, view, want) })
					defer checkMap(t, view, want)
				}
			}
			checkMap(t, m.MapView, nil)
		})
	}
}

func TestBuilderAcceptsAnyOrderAndReportsDuplicates(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, disorder := range []int{1, 10, 1000, 1 << 30} {
		var b Builder
		want := map[string]Record{}
		for step := range testkit.ByTier(t, 1000, 3000, 10_000) {
			n := step + random.IntN(disorder)
			key, value := number(n)+strings.Repeat("k", n%200), number(n)+strings.Repeat("v", 5000>>(n%100))
			if _, duplicate := want[key]; b.Add(key, []byte(value)) == duplicate {
				t.Fatalf("adding %q returned %v", key, duplicate)
			}
			want[key] = Record(value)
		}
		m := mirror{b.Map(), want}
		checkMap(t, m.MapView, want)
		for _, key := range slices.Sorted(maps.Keys(want)) {
			m.write(t, key+"+", []byte("new"))
			m.write(t, key, nil)
		}
		checkMap(t, m.MapView, want)
	}
}

func (n *node) footprint() int {
	size := 128 + cap(n.data) + 8*cap(n.slots) + 8*cap(n.children)
	for _, child := range n.children {
		size += child.footprint()
	}
	return size
}

func TestMapShrinksWhenScatteredEntriesRemain(t *testing.T) {
	var m Map
	for i := range 50_000 {
		m.Set(number(i), make([]byte, 50))
	}
	full := m.root.footprint()
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(50_000)[1000:] {
		m.Delete(number(i))
	}
	if left := m.root.footprint(); left > full/20 {
		t.Errorf("2%% of the entries take %d of %d bytes", left, full)
	}
}

func FuzzMap(f *testing.F) {
	f.Add("za,zab,zabc,z,zb,\x00ab,zaa,\x00a,\x00")
	f.Fuzz(func(t *testing.T, script string) {
		m := mirror{want: map[string]Record{}}
		for _, write := range strings.FieldsFunc(script, func(r rune) bool { return r == ',' }) {
			var value []byte
			if size := int(write[0]); size > '0' {
				value = []byte(strings.Repeat(write[:1], (size-'0')*20))
			}
			m.write(t, write[1:], value)
		}
		checkMap(t, m.MapView, m.want)
	})
}

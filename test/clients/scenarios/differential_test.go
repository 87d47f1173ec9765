package scenarios

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

var (
	kitSeed  = flag.Uint64("kit-seed", 1, "seed of TestKitsMatchANode")
	kitSteps = flag.Int("kit-steps", 0, "operations of TestKitsMatchANode for each kit; 0 means the tier's")
)

// TestKitsMatchANode sends the same random operations to each testing kit and, through the same language's client, to
// a real node. Results, errors and the fields of errors must be equal.
func TestKitsMatchANode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	type perform = func(instruction) string
	pythonDrivers := func(node, kit string) func(*testing.T) (perform, perform) {
		return func(t *testing.T) (perform, perform) {
			testkit.Requires(t, python)
			script := testkit.Path("clients/python/tests/driver.py")
			return startDriver(t, c, python, script, node), startDriver(t, c, python, script, kit)
		}
	}
	kits := map[string]func(*testing.T) (node, kit perform){
		"go": func(t *testing.T) (perform, perform) {
			return newGoDriver(t, c.admin).perform, newGoDriver(t, clienttest.New(t)).perform
		},
		"python-blocking": pythonDrivers("blocking", "testing"),
		"python-asyncio":  pythonDrivers("asyncio", "testing-asyncio"),
		"typescript": func(t *testing.T) (perform, perform) {
			script := nodeScript(t, "driver.js")
			return startDriver(t, c, "node", script, "real"), startDriver(t, c, "node", script, "testing")
		},
	}
	if javaCommand != nil {
		kits["java"] = func(t *testing.T) (perform, perform) {
			node, kit := javaCommand(t, "Driver", "real"), javaCommand(t, "Driver", "testing")
			return startDriver(t, c, node...), startDriver(t, c, kit...)
		}
	}
	for name, start := range kits {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, kit := start(t)
			d := &differential{
				t: t, rand: rand.New(rand.NewPCG(*kitSeed, 0)), cluster: c, prefix: name + "/",
				node: side{perform: node, numbers: map[int64]int{}, firsts: map[string]int64{}},
				kit:  side{perform: kit, numbers: map[int64]int{}, firsts: map[string]int64{}},
			}
			operations := []func(){d.hold, d.hold, d.hold, d.leave, d.leave, d.revoke, d.takeOver, d.next, d.unusualHold, d.reserve}
			for range cmp.Or(*kitSteps, testkit.ByTier(t, 100, 100, 300)) {
				pick(d.rand, operations...)()
			}
			for d.unusual != 0 { // the rest of the list
				d.unusualHold()
			}
		})
	}
}

// side is a driver whose results are rewritten without the numbers that differ between two clusters.
type side struct {
	perform func(instruction) string
	numbers map[int64]int    // each token's number in order of appearance
	firsts  map[string]int64 // each sequence's first value
}

func (s side) token(token int64) string {
	s.numbers[token] = cmp.Or(s.numbers[token], len(s.numbers)+1)
	return fmt.Sprint("#", s.numbers[token])
}

// result performs an instruction whose Token, if any, is a number in order of appearance.
func (s side) result(i instruction) string {
	for token, number := range s.numbers {
		if int64(number) == i.Token {
			i.Token = token
			break
		}
	}
	words := strings.SplitN(s.perform(i), " ", 3)
	number := func(word int) int64 {
		n, _ := strconv.ParseInt(words[word], 10, 64)
		return n
	}
	switch words[0] {
	case "held":
		words[1] = s.token(number(1))
	case "values":
		first := cmp.Or(s.firsts[i.Name], number(1))
		s.firsts[i.Name] = first
		return fmt.Sprintf("values +%d +%d, above 32 bits: %t", number(1)-first, number(2)-first, first > math.MaxUint32)
	case "error":
		words[2] = s.problem()
	}
	return strings.Join(words, " ")
}

// problem returns the fields of the latest error. Texts and the time waited only have to be present.
func (s side) problem() string {
	var fields map[string]any
	if line := s.perform(instruction{Op: "problem"}); json.Unmarshal([]byte(line), &fields) != nil {
		return line
	}
	delete(fields, "replayed") // depends on whether a slow request was sent twice
	for name, value := range fields {
		switch number, _ := value.(float64); name {
		case "title", "detail", "waited_ms":
			fields[name] = "present"
		case "current_token":
			fields[name] = s.token(int64(number))
		case "remaining_ms":
			fields[name] = fmt.Sprint(math.Ceil(number/3_600_000), " h")
		}
	}
	text, _ := json.Marshal(fields)
	return string(text)
}

// differential performs operations on a node and a kit in lockstep. Leases and minimum holds last for hours, so time
// changes nothing.
type differential struct {
	t         *testing.T
	rand      *rand.Rand
	cluster   *cluster
	prefix    string
	node, kit side
	holds     int
	unusual   int
	holding   []string // IDs of the holds that are in their block
	waiting   []string
}

var kitResources = []string{"a", "pool", "pool/0", "pool/1", "pool/2"}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (d *differential) resource() string { return d.prefix + pick(d.rand, kitResources...) }

// both performs an instruction on each side, and returns the result that they agree on.
func (d *differential) both(i instruction) string {
	d.t.Helper()
	return d.agree(i, d.node.result(i), d.kit.result(i))
}

func (d *differential) agree(i instruction, node, kit string) string {
	d.t.Helper()
	text, _ := json.Marshal(i)
	if i.Op != "get" || node != kit {
		d.t.Logf("%.250s: %.250s", text, node)
	}
	if node != kit {
		d.t.Fatalf("with -kit-seed %d, the kit differs\nnode: %.500s\nkit:  %.500s", *kitSeed, node, kit)
	}
	return node
}

// newHold returns a hold with its own ID and holder.
func (d *differential) newHold(terms instruction) instruction {
	d.holds++
	terms.Op, terms.ID = "hold", fmt.Sprint("h", d.holds)
	terms.Holder, terms.TTLMS = cmp.Or(terms.Holder, terms.ID), cmp.Or(terms.TTLMS, 3_600_000)
	return terms
}

// try returns the slot that a hold was granted, or its error.
func (d *differential) try(terms instruction) string {
	i := d.newHold(terms)
	d.both(i)
	result := d.both(instruction{Op: "slot", ID: i.ID})
	if strings.HasPrefix(result, "slot") {
		d.holding = append(d.holding, i.ID)
		d.inspect()
	}
	return result
}

func (d *differential) hold() {
	terms := instruction{
		Name: d.resource(), TTLMS: pick[int64](d.rand, 3_600_000, 7_200_000), WaitMS: pick[int64](d.rand, 0, 0, 0, 20),
		MinHoldMS: pick[int64](d.rand, 0, 0, 0, 10_800_000, 14_400_000),
		Metadata:  pick(d.rand, nil, json.RawMessage(`{"job":[7,"é"]}`)),
	}
	if d.rand.IntN(2) == 0 {
		terms.Name, terms.Limit = d.prefix+"pool", 1+d.rand.IntN(3)
	}
	refusal, refused := strings.CutPrefix(d.try(terms), "error lease-held ")
	if refused && len(d.waiting) < 4 && d.rand.IntN(3) == 0 {
		d.enqueue(terms, queueLength(refusal)+1)
	}
}

// reserve makes a reservation, and then replaces it, releases it, or does both in either order.
func (d *differential) reserve() {
	i := d.newHold(instruction{Name: d.resource(), Metadata: pick(d.rand, nil, json.RawMessage(`{"job":7}`))})
	i.Op = "reserve"
	if !strings.HasPrefix(d.both(i), "held") {
		return
	}
	token := int64(len(d.node.numbers))
	replace := func() { d.try(instruction{Name: pick(d.rand, i.Name, i.Name, d.resource()), Token: token}) }
	release := func() {
		d.both(instruction{Op: "release", Name: pick(d.rand, i.Name, i.Name, d.resource()), Token: token})
	}
	for range 2 {
		pick(d.rand, replace, release)()
		d.inspect()
	}
}

// enqueue starts an unlimited wait, and returns once refusals show it in the queue.
func (d *differential) enqueue(terms instruction, length int) {
	terms.WaitMS = -1
	waiter := d.newHold(terms)
	d.both(waiter)
	d.waiting = append(d.waiting, waiter.ID)
	terms.WaitMS = 0
	probe := d.newHold(terms)
	for _, s := range []side{d.node, d.kit} {
		testkit.Until(d.t, "the wait to be queued", func() bool {
			s.perform(probe)
			s.perform(instruction{Op: "slot", ID: probe.ID})
			return queueLength(s.problem()) == length
		})
	}
}

func queueLength(problem string) int {
	var fields struct {
		Length int `json:"queue_length"`
	}
	json.Unmarshal([]byte(problem), &fields)
	return fields.Length
}

// unusualHold uses values on both sides of each limit, in turn.
func (d *differential) unusualHold() {
	padded := func(size int, text string) json.RawMessage {
		return fmt.Appendf(nil, `{"a":"%s%s"}`, text, strings.Repeat("x", size-len(`{"a":""}`)-len(text)))
	}
	nested := func(depth int) json.RawMessage {
		return fmt.Appendf(nil, `{"a":%s%s}`, strings.Repeat("[", depth-1), strings.Repeat("]", depth-1))
	}
	name := fmt.Sprint(d.prefix, "unusual/", d.holds)
	long := func(size int) string { return name + strings.Repeat("x", size-len(name)) }
	all := []instruction{
		{Name: name + "/../b"}, {Name: name + "/"}, {Name: name + "\n"},
		{Name: name + " é?#%2F+"}, {Name: long(512)}, {Name: long(513)},
		{Name: long(507), Limit: 1024}, {Name: long(508), Limit: 1}, {Limit: 1025},
		{TTLMS: 999}, {TTLMS: 86_400_000}, {TTLMS: 86_400_001},
		{MinHoldMS: -1}, {MinHoldMS: 86_400_001}, {WaitMS: 86_400_001},
		{Holder: strings.Repeat("é", 128)}, {Holder: strings.Repeat("é", 129)},
		{Holder: " "}, {Holder: "a\tb"},
		{Metadata: padded(4096, "é")}, {Metadata: padded(4097, "é")},
		{Metadata: json.RawMessage(`{}`)}, {Metadata: json.RawMessage(`[1]`)},
		{Metadata: json.RawMessage(`"text"`)}, {Metadata: json.RawMessage(`{"a":"\u0000"}`)},
		{Metadata: json.RawMessage(`{"a":["\ud83d"]}`)}, {Metadata: json.RawMessage(`{"\ude00":1}`)},
		{Metadata: json.RawMessage(`{"a":"\ud83d\ude00 \\ud83d"}`)},
		{Metadata: nested(32)}, {Metadata: nested(33)},
	}
	terms := all[d.unusual]
	d.unusual = (d.unusual + 1) % len(all)
	terms.Name = cmp.Or(terms.Name, name)
	granted := strings.HasPrefix(d.try(terms), "slot")
	d.both(instruction{Op: "get", Name: terms.Name})
	if granted {
		d.leaveAt(len(d.holding) - 1)
	}
}

func (d *differential) leave() {
	if len(d.holding) > 0 {
		d.leaveAt(d.rand.IntN(len(d.holding)))
	}
}

func (d *differential) leaveAt(index int) {
	d.both(instruction{Op: "leave", ID: d.holding[index]})
	d.holding = slices.Delete(d.holding, index, index+1)
	d.inspect()
}

// revokeAtNode returns what a kit's revoke would print. A kit tells the holder at once, and a node only at the next
// renewal, so the revoked hold is not used again.
func (d *differential) revokeAtNode(resource string) string {
	if current, err := d.cluster.admin.Get(d.t.Context(), resource); err == nil {
		d.holding = slices.DeleteFunc(d.holding, func(id string) bool { return id == current.Holder })
	}
	_, err := d.cluster.admin.Revoke(d.t.Context(), lease.RevokeRequest{Resource: resource})
	if errors.Is(err, lease.ErrNotHeld) {
		return `error not-held {"detail":"present","status":404,"title":"present","type":"urn:highwater:problem:not-held"}`
	}
	must(d.t, err)
	return "revoked"
}

func (d *differential) revoke() {
	i := instruction{Op: "revoke", Name: d.resource()}
	if result := d.revokeAtNode(i.Name); result == "revoked" || d.prefix != "go/" { // Go's kit would fail the test
		d.agree(i, result, d.kit.result(i))
		d.inspect()
	}
}

func (d *differential) takeOver() {
	if len(d.waiting) > 0 {
		return // a node would serve them first
	}
	i := instruction{Op: "take_over", Name: d.resource()}
	d.revokeAtNode(i.Name)
	request := lease.AcquireRequest{Resource: i.Name, Holder: "rival", TTL: 24 * time.Hour}
	grant, err := d.cluster.admin.Acquire(d.t.Context(), request)
	must(d.t, err)
	slot := "none"
	if number, ok := grant.Slot(); ok {
		slot = strconv.Itoa(number)
	}
	d.agree(i, fmt.Sprint("held ", d.node.token(int64(grant.Token)), " slot ", slot), d.kit.result(i))
	d.inspect()
}

func (d *differential) next() {
	name := d.prefix + pick(d.rand, "ids", "ids", "numbers", "a//b")
	d.both(instruction{Op: "next", Name: name, Count: pick(d.rand, 1, 1, 7, 100_000, 100_001, -1)})
}

// inspect compares every resource, and follows the waits that have been granted.
func (d *differential) inspect() {
	for _, name := range kitResources {
		words := strings.Fields(d.both(instruction{Op: "get", Name: d.prefix + name}))
		if words[0] == "held" && slices.Contains(d.waiting, words[2]) {
			d.both(instruction{Op: "slot", ID: words[2]})
			d.waiting = slices.DeleteFunc(d.waiting, func(id string) bool { return id == words[2] })
			d.holding = append(d.holding, words[2])
		}
	}
}

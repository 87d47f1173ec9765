package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/lease"
)

// Values with any content that a format can carry.
var (
	anyText = func(limit int) *rapid.Generator[string] {
		return rapid.OneOf(
			rapid.StringN(0, 20, limit),
			rapid.Just(strings.Repeat("x", limit)),
			rapid.Map(rapid.SliceOfN(rapid.Byte(), 0, 20), func(b []byte) string { return string(b) }),
		)
	}
	anyMetadata = rapid.Map(anyText(lease.MaxMetadata), func(s string) []byte {
		if s == "" {
			return nil
		}
		return []byte(s)
	})
	anyToken    = rapid.Map(rapid.Int64(), func(n int64) lease.Token { return lease.Token(n) })
	anyDuration = rapid.Map(rapid.Int64(), func(n int64) time.Duration { return time.Duration(n) })
	anyTime     = rapid.OneOf(
		rapid.Just(time.Time{}),
		rapid.Map(rapid.Int64Range(-1<<45, 1<<50), func(ms int64) time.Time { return time.UnixMilli(ms).UTC() }),
	)
	anyName = anyText(lease.MaxName)

	anyTTL     = rapid.Int64()
	anyHolder  = anyText(lease.MaxHolder)
	anyRequest = rapid.Map(rapid.SliceOfN(rapid.Byte(), 16, 16), func(b []byte) lease.RequestID { return lease.RequestID(b) })
	anySession = rapid.OneOf(rapid.Just(lease.SessionID{}), rapid.Just(lease.SessionID{15: 1}),
		rapid.Map(rapid.SliceOfN(rapid.Byte(), 16, 16), func(b []byte) lease.SessionID { return lease.SessionID(b) }))
	anyResources = rapid.Map(rapid.OneOf(rapid.SliceOfN(anyName, 0, 3), rapid.SliceOfN(rapid.Just("n"), lease.MaxResources, lease.MaxResources)),
		func(names []string) []string {
			if len(names) == 0 {
				return nil
			}
			return names
		})
	anyKey = rapid.Custom(func(t *rapid.T) lease.Key {
		k := lease.Key{Text: anyText(lease.MaxKey).Draw(t, "key")}
		if k.Text != "" {
			copy(k.Payload[:], rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "payload"))
		}
		return k
	})
	anyCaller = rapid.Custom(func(t *rapid.T) lease.Caller {
		c := lease.Caller{Name: anyText(lease.MaxCaller).Draw(t, "caller"), Operate: rapid.Bool().Draw(t, "operate")}
		if !c.Operate {
			c.OperateOn = anyResources.Draw(t, "operate on")
		}
		return c
	})

	anyAcquire = rapid.Custom(func(t *rapid.T) Command {
		return Acquire{
			Resources: anyResources.Draw(t, "resources"), Holder: anyHolder.Draw(t, "holder"), TTL: anyTTL.Draw(t, "ttl"),
			Metadata: anyMetadata.Draw(t, "metadata"), Session: anySession.Draw(t, "session"), Wait: anyTTL.Draw(t, "wait"),
			LockDelay: anyTTL.Draw(t, "lock delay"), Request: anyRequest.Draw(t, "request"), Node: anyText(maxNode).Draw(t, "node"),
			Key: anyKey.Draw(t, "key"), Caller: anyCaller.Draw(t, "caller"),
			Limit: anyOption.Draw(t, "limit"), MinHold: anyOption.Draw(t, "min hold"),
		}
	})
	anyOption = rapid.OneOf(rapid.Just[int32](0), rapid.Int32())
	anyRenew  = rapid.Custom(func(t *rapid.T) Command {
		return Renew{anyName.Draw(t, "resource"), anyToken.Draw(t, "token"), anyTTL.Draw(t, "ttl"), anyCaller.Draw(t, "caller")}
	})
	anyRelease = rapid.Custom(func(t *rapid.T) Command {
		return Release{anyName.Draw(t, "resource"), anyToken.Draw(t, "token"), anyCaller.Draw(t, "caller")}
	})
	anyNext = rapid.Custom(func(t *rapid.T) Command {
		return Next{anyName.Draw(t, "sequence"), rapid.Int64().Draw(t, "count"), anyKey.Draw(t, "key"), anyCaller.Draw(t, "caller")}
	})
	anyCommand = rapid.OneOf(anyAcquire, anyRenew, anyRelease, anyNext,
		rapid.Custom(func(t *rapid.T) Command {
			c := SetFloor{Floor: anyToken.Draw(t, "floor"), Delay: rapid.Int64().Draw(t, "delay")}
			copy(c.Generation[:], rapid.SliceOfN(rapid.Byte(), 8, 8).Draw(t, "generation"))
			return c
		}),
		rapid.Custom(func(t *rapid.T) Command {
			return Revoke{
				anyName.Draw(t, "resource"), anyToken.Draw(t, "token"), anyText(lease.MaxReason).Draw(t, "reason"),
				anyKey.Draw(t, "key"), anyCaller.Draw(t, "caller"),
			}
		}),
		rapid.Custom(func(t *rapid.T) Command {
			return StartSequence{anyName.Draw(t, "sequence"), anyToken.Draw(t, "start"), anyKey.Draw(t, "key"), anyCaller.Draw(t, "caller")}
		}),
		rapid.Custom(func(t *rapid.T) Command {
			return CreateSession{
				anySession.Draw(t, "id"), anyHolder.Draw(t, "holder"), anyTTL.Draw(t, "ttl"),
				anyKey.Draw(t, "key"), anyCaller.Draw(t, "caller"),
			}
		}),
		rapid.Custom(func(t *rapid.T) Command {
			return RenewSession{anySession.Draw(t, "id"), anyTTL.Draw(t, "ttl"), anyCaller.Draw(t, "caller")}
		}),
		rapid.Custom(func(t *rapid.T) Command {
			return EndSession{anySession.Draw(t, "id"), anyKey.Draw(t, "key"), anyCaller.Draw(t, "caller")}
		}),
		rapid.Custom(func(t *rapid.T) Command {
			c := Batch{Key: anyKey.Draw(t, "key"), Caller: anyCaller.Draw(t, "caller")}
			for range rapid.IntRange(0, 3).Draw(t, "commands") {
				c.Commands = append(c.Commands, rapid.OneOf(anyAcquire, anyRenew, anyRelease, anyNext).Draw(t, "command"))
			}
			return c
		}),
		rapid.Custom(func(t *rapid.T) Command { return Abandon{anyRequest.Draw(t, "request")} }),
		rapid.Custom(func(t *rapid.T) Command { return SetBudget{rapid.Int64().Draw(t, "bytes")} }),
		rapid.Custom(func(t *rapid.T) Command {
			return DeleteSequence{drawnNames.Draw(t, "name"), drawKey(t, 'd'), drawnCaller.Draw(t, "caller")}
		}),
		rapid.Custom(func(t *rapid.T) Command {
			return AdvanceFloor{lease.Token(rapid.Int64().Draw(t, "floor")), rapid.Int64().Draw(t, "delay")}
		}),
		rapid.Custom(func(t *rapid.T) Command { return MarkUnprotected{anyText(maxUnprotected).Draw(t, "reason")} }),
		rapid.Custom(func(t *rapid.T) Command { return RaiseLevel{rapid.IntRange(0, NewestLevel).Draw(t, "level")} }),
	)

	anyLease = rapid.Custom(func(t *rapid.T) lease.Lease {
		return lease.Lease{
			Resource: anyName.Draw(t, "resource"), With: anyResources.Draw(t, "with"), Holder: anyHolder.Draw(t, "holder"),
			Token: lease.Token(rapid.Int64Range(1, 1<<60).Draw(t, "token")), TTL: anyDuration.Draw(t, "ttl"),
			Remaining: anyDuration.Draw(t, "remaining"), Metadata: anyMetadata.Draw(t, "metadata"), LockDelay: anyDuration.Draw(t, "lock delay"),
			Session: anySession.Draw(t, "session"), Owner: anyText(lease.MaxCaller).Draw(t, "owner"), Waited: anyDuration.Draw(t, "waited"),
			Replayed: rapid.Bool().Draw(t, "replayed"), GrantedAt: anyTime.Draw(t, "at"), Restored: rapid.Bool().Draw(t, "restored"),
		}
	})

	anySequence = rapid.Custom(func(t *rapid.T) lease.Sequence {
		return lease.Sequence{
			Name: anyName.Draw(t, "name"), Last: anyToken.Draw(t, "last"),
			Issued: rapid.Bool().Draw(t, "issued"), Frozen: rapid.Bool().Draw(t, "frozen"),
		}
	})

	anySessionOf = rapid.Custom(func(t *rapid.T) lease.Session {
		s := lease.Session{
			ID: anySession.Draw(t, "id"), Holder: anyHolder.Draw(t, "holder"), TTL: anyDuration.Draw(t, "ttl"),
			Remaining: anyDuration.Draw(t, "remaining"), Owner: anyText(lease.MaxCaller).Draw(t, "owner"), Replayed: rapid.Bool().Draw(t, "replayed"),
		}
		for range rapid.IntRange(0, 3).Draw(t, "leases") {
			s.Leases = append(s.Leases, lease.SessionLease{Resource: anyName.Draw(t, "resource"), Token: anyToken.Draw(t, "token")})
		}
		return s
	})

	anyError = rapid.Custom(func(t *rapid.T) *lease.Error {
		text := func(label string) string { return rapid.String().Draw(t, label) }
		return &lease.Error{
			Code: lease.Code(text("code")), Detail: text("detail"), Field: text("field"), Holder: text("holder"),
			CurrentToken: anyToken.Draw(t, "current"), Remaining: anyDuration.Draw(t, "remaining"),
			QueueLength: rapid.Int().Draw(t, "queue"), Reason: lease.Reason(text("reason")),
			SupersededBy: anyToken.Draw(t, "superseded"), Leader: text("leader"), Procedure: text("procedure"),
			RetryAfter: anyDuration.Draw(t, "retry"), Applied: lease.Applied(text("applied")),
		}
	})

	anyOneResult = rapid.Custom(func(t *rapid.T) Result {
		switch rapid.IntRange(1, 8).Draw(t, "kind") {
		case 1:
			return Result{Err: anyError.Draw(t, "error")}
		case 2:
			return Result{Lease: anyLease.Draw(t, "lease")}
		case 3:
			last := lease.Token(rapid.Int64Range(1, 1<<60).Draw(t, "last"))
			return Result{Range: lease.Range{
				Name: anyName.Draw(t, "name"), First: anyToken.Draw(t, "first"), Last: last, Replayed: rapid.Bool().Draw(t, "replayed"),
			}}
		case 4:
			return Result{Queued: true, Position: rapid.Int().Draw(t, "position")}
		case 5:
			s := anySessionOf.Draw(t, "session")
			s.ID[15] |= 1
			return Result{Session: s}
		case 6:
			return Result{Token: lease.Token(rapid.Int64Range(1, 1<<60).Draw(t, "token"))}
		case 7:
			s := anySequence.Draw(t, "sequence")
			s.Name = "s" + s.Name[:min(len(s.Name), 100)]
			return Result{Sequence: s, Created: rapid.Bool().Draw(t, "created")}
		}
		return Result{}
	})
	// perhaps marks some results as replayed.
	perhaps = func(r *rapid.Generator[Result]) *rapid.Generator[Result] {
		return rapid.Custom(func(t *rapid.T) Result {
			v := r.Draw(t, "result")
			replayed := rapid.Bool().Draw(t, "replayed")
			if v.Err == nil {
				v.Replayed = replayed
			} else {
				v.Err.Replayed = replayed
			}
			return v
		})
	}
	anyResult = rapid.Custom(func(t *rapid.T) Result {
		if rapid.IntRange(0, 3).Draw(t, "batch") == 0 {
			return perhaps(rapid.Just(Result{Batch: rapid.SliceOfN(perhaps(anyOneResult), 1, 4).Draw(t, "results")})).Draw(t, "batch")
		}
		return perhaps(anyOneResult).Draw(t, "result")
	})

	anyQuery = rapid.Custom(func(t *rapid.T) Query {
		page := func() lease.Page {
			return lease.Page{Prefix: anyName.Draw(t, "prefix"), After: anyName.Draw(t, "after"), Limit: rapid.Int().Draw(t, "limit")}
		}
		switch rapid.IntRange(1, 9).Draw(t, "kind") {
		case 9:
			return GetFloor{}
		case 1:
			return GetLease{anyName.Draw(t, "resource")}
		case 2:
			return ListLeases{page()}
		case 3:
			return GetToken{anyToken.Draw(t, "token")}
		case 4:
			return GetSequence{anyName.Draw(t, "name")}
		case 5:
			return GetQueue{anyName.Draw(t, "resource")}
		case 6:
			return GetSession{anySession.Draw(t, "id")}
		case 7:
			return ListSessions{page(), anyCaller.Draw(t, "caller")}
		}
		return ListSequences{page()}
	})

	anyAnswer = rapid.Custom(func(t *rapid.T) Answer {
		if rapid.Bool().Draw(t, "refused") {
			return Answer{Err: anyError.Draw(t, "error")}
		}
		a := Answer{More: rapid.Bool().Draw(t, "more")}
		for range rapid.IntRange(0, 3).Draw(t, "leases") {
			a.Leases = append(a.Leases, anyLease.Draw(t, "lease"))
		}
		for range rapid.IntRange(0, 3).Draw(t, "waiters") {
			a.Waiters = append(a.Waiters, lease.Waiter{
				Holder: anyHolder.Draw(t, "holder"), Node: anyText(maxNode).Draw(t, "node"), Waited: anyDuration.Draw(t, "waited"),
				Session: anySession.Draw(t, "session"), Owner: anyText(lease.MaxCaller).Draw(t, "owner"),
				Limit: int(anyOption.Draw(t, "limit")),
			})
		}
		for range rapid.IntRange(0, 3).Draw(t, "sequences") {
			a.Sequences = append(a.Sequences, anySequence.Draw(t, "sequence"))
		}
		for range rapid.IntRange(0, 3).Draw(t, "sessions") {
			a.Sessions = append(a.Sessions, anySessionOf.Draw(t, "session"))
		}
		if rapid.Bool().Draw(t, "token") {
			a.Token = lease.TokenInfo{
				Token: anyToken.Draw(t, "token"), State: lease.TokenState(rapid.String().Draw(t, "state")), Resources: anyResources.Draw(t, "resources"),
				Holder: anyHolder.Draw(t, "holder"), GrantedAt: anyTime.Draw(t, "granted"), EndedAt: anyTime.Draw(t, "ended"),
				SupersededBy: anyToken.Draw(t, "superseded"), By: anyText(lease.MaxCaller).Draw(t, "by"), Note: anyText(lease.MaxReason).Draw(t, "note"),
				Restored: rapid.Bool().Draw(t, "restored"),
			}
		}
		return a
	})
)

// codec is a format's encoder and decoder.
type codec[T any] struct {
	append func([]byte, T) []byte
	decode func([]byte) (T, error)
}

var (
	commandCodec = codec[Command]{AppendCommand, DecodeCommand}
	resultCodec  = codec[Result]{AppendResult, DecodeResult}
	queryCodec   = codec[Query]{AppendQuery, DecodeQuery}
	answerCodec  = codec[Answer]{AppendAnswer, DecodeAnswer}
	entryCodec   = codec[entry]{appendEntry, decodeEntry}
)

// appendEntry encodes a decoded entry again.
func appendEntry(dst []byte, e entry) []byte {
	if e.kind == entryLead {
		return append(dst, LeadEntry(e.wall)...)
	}
	return append(dst, entryOf(e.term, e.now, e.wall, e.commands...)...)
}

// roundTrip checks that a decoded value equals the encoded one and shares no memory with its bytes, that the encoder
// appends, and that truncated or extended input is rejected.
func roundTrip[T any](c codec[T], values *rapid.Generator[T]) func(*testing.T) {
	return rapid.MakeCheck(func(t *rapid.T) {
		want := values.Draw(t, "value")
		b := c.append(nil, want)
		if with := c.append([]byte("before"), want); string(with) != "before"+string(b) {
			t.Fatalf("appended to a slice: %q, alone: %q", with, b)
		}
		cut := rapid.IntRange(0, len(b)-1).Draw(t, "cut")
		if v, err := c.decode(b[:cut]); err == nil {
			t.Fatalf("%d of %d bytes decode to %+v", cut, len(b), v)
		}
		if v, err := c.decode(append(bytes.Clone(b), 0)); err == nil {
			t.Fatalf("with a byte more it decodes to %+v", v)
		}
		got, err := c.decode(b)
		if err != nil {
			t.Fatal(err)
		}
		clear(b)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	})
}

func TestRoundTripKeepsEveryEncodedValue(t *testing.T) {
	t.Run("command", roundTrip(commandCodec, anyCommand))
	t.Run("result", roundTrip(resultCodec, anyResult))
	t.Run("query", roundTrip(queryCodec, anyQuery))
	t.Run("answer", roundTrip(answerCodec, anyAnswer))
	t.Run("entry", roundTrip(entryCodec, rapid.Custom(func(t *rapid.T) entry {
		e := entry{kind: entryLead, wall: rapid.Int64().Draw(t, "wall")}
		if rapid.Bool().Draw(t, "lead") {
			return e
		}
		e.kind = entryCommands
		e.term = rapid.Uint64().Draw(t, "term")
		e.now = rapid.Int64Range(0, maxTime).Draw(t, "now")
		for range rapid.IntRange(0, 4).Draw(t, "commands") {
			e.commands = append(e.commands, anyCommand.Draw(t, "command"))
		}
		return e
	})))
}

// Every field of an error has a value here, so that the test notices one that the codec omits, even a new one.
func TestEveryErrorFieldIsEncoded(t *testing.T) {
	var e lease.Error
	v := reflect.ValueOf(&e).Elem()
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case v.Type().Field(i).Name == "Limit": // see TestForwardedErrorNamesItsLimit
		case v.Type().Field(i).Name == "LowestStart": // see TestEveryNodeReportsTheLowestStart in cmd/highwater
		case v.Type().Field(i).Name == "Cause": // only a client sets it
		case f.CanInt():
			f.SetInt(int64(i) + 1)
		case f.Kind() == reflect.String:
			f.SetString(v.Type().Field(i).Name)
		case f.Kind() == reflect.Bool:
			f.SetBool(true)
		case f.Type() == reflect.TypeFor[lease.EventID]():
			f.Set(reflect.ValueOf(lease.EventID{Generation: lease.Generation{1, 2, 3, 4, 5, 6, 7, 8}, Index: 9, N: 10}))
		case f.Type() == reflect.TypeFor[[]lease.Blocker]():
			f.Set(reflect.ValueOf([]lease.Blocker{{Resource: "r", Holder: "h", CurrentToken: 1, Remaining: 2}, {Resource: "s"}}))
		default:
			t.Fatalf("no value for %s", v.Type().Field(i).Name)
		}
	}
	r, err := DecodeResult(AppendResult(nil, Result{Err: &e}))
	if err != nil || !reflect.DeepEqual(r.Err, &e) {
		t.Errorf("got %+v, %v, want %+v", r.Err, err, e)
	}
}

func TestForwardedErrorNamesItsLimit(t *testing.T) {
	sent := limit.LeaderQueue.Reached(time.Second, 64)
	if r, err := DecodeResult(AppendResult(nil, Result{Err: sent})); err != nil || !reflect.DeepEqual(r.Err, sent) {
		t.Errorf("got %#v, %v, want %#v", r.Err, err, sent)
	}
}

func TestDecodeRefusesMalformedCommands(t *testing.T) {
	name := func(n int) string { return strings.Repeat("n", n) }
	release := func(token []byte, length []byte, rest string) []byte {
		return append(append(append(append([]byte{opRelease.kind}, token...), length...), rest...), 0, 0)
	}
	if _, err := DecodeCommand(release([]byte{2}, []byte{1}, "a")); err != nil {
		t.Fatal(err)
	}
	for what, b := range map[string][]byte{
		"nothing":                     nil,
		"kind zero":                   {0},
		"an unknown kind":             {99, 0, 0},
		"a number with a longer form": release([]byte{0x82, 0x00}, []byte{1}, "a"),
		"a number beyond 64 bits":     release([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02}, []byte{1}, "a"),
		"a length beyond the input":   release([]byte{2}, []byte{4}, "a"),
		"a length beyond an int":      release([]byte{2}, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01}, "a"),
		"a name that is too long":     release([]byte{2}, binary.AppendUvarint(nil, 513), name(513)),
		"a trailing byte":             release([]byte{2}, []byte{1}, "ab"),
	} {
		c, err := DecodeCommand(b)
		if err == nil || c != nil {
			t.Errorf("%s: %+v, %v", what, c, err)
		}
		if unknown := what == "kind zero" || what == "an unknown kind"; errors.Is(err, ErrUnknown) != unknown {
			t.Errorf("%s: %v", what, err)
		}
	}
	if c, err := DecodeCommand(release([]byte{2}, binary.AppendUvarint(nil, 512), name(512))); err != nil {
		t.Errorf("%+v, %v", c, err)
	}

	for what, e := range map[string][]byte{
		"authority time below zero":   append(binary.AppendVarint([]byte{entryVersion, entryCommands, 1}, -1), 0, 0),
		"authority time out of range": append(binary.AppendVarint([]byte{entryVersion, entryCommands, 1}, maxTime+1), 0, 0),
		"an empty command":            {entryVersion, entryCommands, 1, 0, 0, 1, 0},
	} {
		if _, err := decodeEntry(e); err == nil {
			t.Errorf("%s is accepted", what)
		}
	}
}

func TestDecodeRefusesMalformedBatches(t *testing.T) {
	release := AppendCommand(nil, Release{Resource: "a", Token: 1})
	for want, bodies := range map[string][][]byte{
		"exceeds the maximum":  slices.Repeat([][]byte{release}, lease.MaxOperations+1),
		"a batch in a batch":   {{batchKind, 99}}, // malformed, so decoding it would give another error
		"command 1 of a batch": {release, nil},
	} {
		w := writer{batchKind}.uint(uint64(len(bodies)))
		for _, body := range bodies {
			w = w.bytes(body, unlimited)
		}
		_, err := DecodeCommand(w.key(lease.Key{}).caller(lease.Caller{}, NewestLevel))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("DecodeCommand() = %v, want %q", err, want)
		}
	}
}

// A command that no node could decode never gets into the log.
func TestAppendPanicsOnAnUndecodableCommand(t *testing.T) {
	long := strings.Repeat("x", lease.MaxMetadata+1)
	for what, f := range map[string]func(){
		"resource":         func() { AppendCommand(nil, Acquire{Resources: []string{long}}) },
		"holder":           func() { AppendCommand(nil, Acquire{Holder: long}) },
		"metadata":         func() { AppendCommand(nil, Acquire{Metadata: []byte(long)}) },
		"renewed":          func() { AppendCommand(nil, Renew{Resource: long}) },
		"released":         func() { AppendCommand(nil, Release{Resource: long}) },
		"sequence":         func() { AppendCommand(nil, Next{Sequence: long}) },
		"nested batch":     func() { AppendCommand(nil, Batch{Commands: do(Batch{})}) },
		"no command":       func() { AppendCommand(nil, nil) },
		"time below zero":  func() { AppendEntry(nil, 1, -1, 0) },
		"time of no clock": func() { AppendEntry(nil, 1, maxTime+1, 0) },
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s: no panic", what)
				}
			}()
			f()
		}()
	}
}

// A short input that claims a long list or string allocates little.
func TestDecodeAllocationIsBoundedByTheInput(t *testing.T) {
	const size = 1 << 16
	claim := binary.AppendUvarint(nil, size-16)
	pad := func(head ...byte) []byte {
		b := append(head, claim...)
		return append(b, make([]byte, size-len(b))...)
	}
	for what, decode := range map[string]func(){
		"entry":  func() { decodeEntry(pad(entryVersion, entryCommands, 1, 0, 0)) },
		"answer": func() { DecodeAnswer(pad(answerData)) },
		"result": func() { DecodeResult(pad(resultError)) },
		"query":  func() { DecodeQuery(pad(queryGetLease)) },
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		decode()
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 24*size {
			t.Errorf("%s: %d bytes for an input of %d", what, n, size)
		}
	}
}

// fuzz checks that decoding never panics, and that an accepted value has only one encoding.
func fuzz[T any](f *testing.F, c codec[T], seeds ...T) {
	for _, s := range seeds {
		f.Add(c.append(nil, s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := c.decode(b)
		if err != nil {
			return
		}
		again := c.append(nil, v)
		if e, ok := any(v).(entry); ok && e.v1 { // encoded in the current version
			e.v1 = false
			if now, err := c.decode(again); err != nil || !reflect.DeepEqual(any(now), any(e)) {
				t.Fatalf("%x decodes to %+v, which encodes to %x, and that is %+v, %v", b, v, again, now, err)
			}
			return
		}
		if !bytes.Equal(again, b) {
			t.Fatalf("%x decodes to %+v, which encodes to %x", b, v, again)
		}
	})
}

func FuzzDecodeEntry(f *testing.F) {
	fuzz(f, entryCodec, entry{kind: entryLead, wall: 5}, entry{kind: entryCommands, term: 3, now: 500, commands: seedCommands})
}
func FuzzDecodeCommand(f *testing.F) { fuzz(f, commandCodec, seedCommands...) }
func FuzzDecodeResult(f *testing.F) {
	fuzz(f, resultCodec, Result{}, Result{Err: seedError}, Result{Lease: seedLease}, Result{Range: lease.Range{Name: "s", First: 3, Last: 9}})
}
func FuzzDecodeQuery(f *testing.F) {
	page := lease.Page{Prefix: "a/", After: "a/b", Limit: 10}
	fuzz[Query](f, queryCodec, GetLease{"a"}, ListLeases{page}, GetToken{7}, GetSequence{"s"}, ListSequences{page})
}
func FuzzDecodeAnswer(f *testing.F) {
	fuzz(f, answerCodec, Answer{}, Answer{Err: seedError}, Answer{Leases: []lease.Lease{seedLease, seedLease}, More: true},
		Answer{Sequences: []lease.Sequence{{Name: "s", Last: 5, Issued: true}, {Name: "t", Frozen: true}}},
		Answer{Token: lease.TokenInfo{Token: 7, State: lease.StateCurrent, Resources: []string{"a"}, Holder: "w", GrantedAt: time.UnixMilli(9).UTC()}})
}

var (
	seedCommands = []Command{
		SetFloor{Floor: 1 << 40, Delay: 1000},
		RaiseFloor{AtLeast: 1 << 41, Delay: 1001},
		Stage{Restore: request, Number: 3, Records: []byte("records")},
		Restore{Restore: request, Chunks: 4, AtLeast: 1 << 42, Delay: 1001, Generation: lease.Generation{1}},
		RaiseLevel{1},
		Acquire{Resources: []string{"a/b"}, Holder: "w", TTL: 15_000, Metadata: []byte(`{}`), Request: request},
		Renew{Resource: "a/b", Token: 7},
		Release{Resource: "a/b", Token: 7},
		Next{Sequence: "s", Count: 10},
	}
	seedError = &lease.Error{Code: lease.CodeLeaseHeld, Detail: "d", Holder: "w", CurrentToken: 7, Remaining: time.Second, Reason: lease.ReasonHeld, RetryAfter: time.Second}
	seedLease = lease.Lease{Resource: "a", Holder: "w", Token: 7, TTL: time.Minute, Remaining: time.Second, Metadata: []byte(`{}`), GrantedAt: time.UnixMilli(9).UTC()}
)

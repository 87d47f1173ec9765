package httpapi

import (
	"context"
	"net/http"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// sequenceRoutes lets the admin permission read and start sequences, because a recovery needs that. This gives an
// administrator no new power, because a backup shows every sequence, and a restore changes them.
var sequenceRoutes = []route{
	newRoute("POST /v1/sequences/{name}", mayAllocate, allocate),
	newRoute("PUT /v1/sequences/{name}", orAdminister[lease.StartRequest](mayAllocate), startSequence),
	newRoute("DELETE /v1/sequences/{name}", mayOperate, deleteSequence),
	newRoute("GET /v1/sequences/{name}", orAdminister[string](mayRead), getSequence),
	newRoute("GET /v1/sequences", orAdminister[lease.Page](mayReadPrefix), listSequences),
}

var allocate = operation[lease.NextRequest, lease.Range]{
	parse: func(q *request) (r lease.NextRequest, err error) {
		body, err := wire.ReadNext(q.body.b)
		if err != nil {
			return r, err
		}
		r = lease.NextRequest{Name: q.pathParameter(), Count: int(body.Count), Caller: q.key.Caller()}
		if r.Key, err = q.idempotencyKey("sequences/"+r.Name, body); err != nil {
			return r, err
		}
		return r, r.Check()
	},
	call: callMethod(Authority.Next),
	audit: func(q *request, r lease.NextRequest, res lease.Range, err error) {
		q.audit(Change{Action: "next", Sequence: r.Name, First: res.First, Last: res.Last, Replayed: res.Replayed}, err)
	},
	respond: func(_ lease.NextRequest, res lease.Range) (int, any) { return http.StatusOK, wire.FromRange(res) },
}

// PauseChecker is implemented by an [Authority] that can be paused for a recovery. During a pause, starting a sequence
// requires the admin permission. A recovery freezes sequences so that they repeat no values, and an application that
// starts a sequence itself would unfreeze it.
type PauseChecker interface {
	// CheckPause returns the refusal while this node or its cluster is paused, and otherwise nil.
	CheckPause() error
}

type startedSequence struct {
	lease.Sequence
	created bool // the sequence was created, not unfrozen
}

var startSequence = operation[lease.StartRequest, startedSequence]{
	parse: func(q *request) (r lease.StartRequest, err error) {
		body, err := wire.ReadStart(q.body.b)
		if err != nil {
			return r, err
		}
		r = lease.StartRequest{Name: q.pathParameter(), Start: body.Start, Caller: q.key.Caller()}
		if r.Key, err = q.idempotencyKey("sequences/"+r.Name, body); err != nil {
			return r, err
		}
		return r, r.Check()
	},
	call: func(q *request, r lease.StartRequest) (s startedSequence, err error) {
		if pause, ok := q.api.authority.(PauseChecker); ok && !q.administers() {
			if err := pause.CheckPause(); err != nil {
				if recorder, ok := pause.(PauseRecorder); ok {
					recorder.NoteRefusedStart(r.Name)
				}
				return s, err
			}
		}
		s.Sequence, s.created, err = q.api.authority.StartSequence(q.Context(), r)
		return s, err
	},
	audit: func(q *request, r lease.StartRequest, s startedSequence, err error) {
		q.audit(Change{Action: "start-sequence", Sequence: r.Name, First: r.Start, Replayed: s.Replayed}, err)
	},
	respond: func(_ lease.StartRequest, s startedSequence) (int, any) {
		if s.created {
			return http.StatusCreated, wire.FromSequence(s.Sequence)
		}
		return http.StatusOK, wire.FromSequence(s.Sequence)
	},
}

// SequenceDeleter is implemented by an [Authority] that can delete sequences.
type SequenceDeleter interface {
	DeleteSequence(context.Context, lease.DeleteSequenceRequest) (replayed bool, err error)
}

var deleteSequence = operation[lease.DeleteSequenceRequest, bool]{
	parse: func(q *request) (r lease.DeleteSequenceRequest, err error) {
		r = lease.DeleteSequenceRequest{Name: q.pathParameter(), Caller: q.key.Caller()}
		r.Key, err = q.idempotencyKey("sequences/"+r.Name, nil)
		return r, err
	},
	call: callMethod(SequenceDeleter.DeleteSequence),
	audit: func(q *request, r lease.DeleteSequenceRequest, replayed bool, err error) {
		q.audit(Change{Action: "delete-sequence", Sequence: r.Name, Replayed: replayed}, err)
	},
	respond: func(_ lease.DeleteSequenceRequest, replayed bool) (int, any) {
		return http.StatusOK, wire.Deleted{Deleted: true, Replayed: replayed}
	},
}

var getSequence = operation[string, wire.Sequence]{
	query: readQuery,
	parse: parseName("sequence"),
	call: func(q *request, name string) (wire.Sequence, error) {
		sequence, age, err := q.api.authority.GetSequence(q.Context(), name, q.stale)
		setAge(q.w, q.stale, age)
		return wire.FromSequence(sequence), err
	},
}

var listSequences = operation[lease.Page, wire.Sequences]{
	query: pageQuery,
	parse: parsePage,
	call: func(q *request, p lease.Page) (wire.Sequences, error) {
		page, more, age, err := q.api.authority.ListSequences(q.Context(), p, q.stale)
		setAge(q.w, q.stale, age)
		return wire.FromSequences(page, nextPage(page, more, func(s lease.Sequence) string { return s.Name })), err
	},
}

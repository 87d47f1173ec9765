package chaos

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/history"
)

// Op is the type of a record.
type Op = history.Op

// Outcome is what a client may conclude from one attempt.
type Outcome = history.Outcome

// Record types and outcomes.
const (
	OpAcquire   = history.OpAcquire
	OpRenew     = history.OpRenew
	OpRelease   = history.OpRelease
	OpGet       = history.OpGet
	OpNext      = history.OpNext
	OpQueue     = history.OpQueue
	OpSession   = history.OpSession
	OpHeartbeat = history.OpHeartbeat
	OpEnd       = history.OpEnd
	OpWrite     = history.OpWrite
	OpRestore   = history.OpRestore
	OpFault     = history.OpFault
	OpRevoke    = history.OpRevoke
	OpHold      = history.OpHold
	OpWatch     = history.OpWatch
	OpEvent     = history.OpEvent
	OpStall     = history.OpStall

	OK      = history.OK      // applied
	Refused = history.Refused // not applied, now or later
	Unknown = history.Unknown // may have been applied, or may be later
)

// Record is one attempt and its outcome. chaos/README.md describes the fields.
type Record = history.Record

// History collects the records of many clients. It is safe for concurrent use.
type History struct {
	start time.Time

	mu        sync.Mutex
	records   []Record
	succeeded int
	clusters  []string // the IDs of the clusters that have responded
}

// NewHistory starts an empty history and its clock.
func NewHistory() *History { return &History{start: time.Now()} }

// Now reads the history's clock: nanoseconds since its start.
func (h *History) Now() int64 { return int64(time.Since(h.start)) }

// Add appends a record.
func (h *History) Add(r Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.records = append(h.records, r)
	if r.Outcome == OK && r.Op.IsRequest() {
		h.succeeded++
	}
}

// sawCluster notes the cluster ID in a response, if it has one.
func (h *History) sawCluster(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if id != "" && !slices.Contains(h.clusters, id) {
		h.clusters = append(h.clusters, id)
	}
}

// Succeeded returns the number of successful requests so far.
func (h *History) Succeeded() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.succeeded
}

// Records returns the records so far.
func (h *History) Records() []Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.records[:len(h.records):len(h.records)]
}

// WriteRecords writes records as JSON lines.
func WriteRecords(w io.Writer, records []Record) error {
	buffered := bufio.NewWriter(w)
	encoder := json.NewEncoder(buffered)
	for i := range records {
		if err := encoder.Encode(&records[i]); err != nil {
			return fmt.Errorf("writing record %d: %w", i+1, err)
		}
	}
	return buffered.Flush()
}

// ReadRecords reads JSON lines. It rejects unknown fields, which the checker would otherwise ignore.
func ReadRecords(r io.Reader) ([]Record, error) {
	decoder := json.NewDecoder(bufio.NewReader(r))
	decoder.DisallowUnknownFields()
	var records []Record
	for {
		var record Record
		err := decoder.Decode(&record)
		if err == io.EOF {
			return records, nil
		}
		if err != nil {
			return nil, fmt.Errorf("record %d: %w", len(records)+1, err)
		}
		records = append(records, record)
	}
}

// SaveRecords writes records to a file as JSON lines.
func SaveRecords(path string, records []Record) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(WriteRecords(file, records), file.Close())
}

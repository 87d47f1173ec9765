package fsm

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/highwater/highwater/lease"
)

// StageStarts prepares a restore that has no backup, and only sets lower bounds for sequences. It returns the commands,
// at least one, that upload the restore's data in chunks. After the restore, each sequence in starts is frozen until
// someone starts it, which is allowed only at or above its value in starts. Names and values must be valid.
func StageStarts(restore lease.RequestID, starts map[string]lease.Token) []Stage {
	stages := []Stage{{Restore: restore}}
	for _, name := range slices.Sorted(maps.Keys(starts)) {
		if len(stages[len(stages)-1].Records) >= Chunk {
			stages = append(stages, Stage{Restore: restore, Number: int64(len(stages))})
		}
		record := writer{recordSequence, 0, 0, 0, 0}.namedSequence(name, sequence{last: starts[name] - 1, explicitStart: true})
		binary.LittleEndian.PutUint32(record[1:], uint32(len(record)-recordHead))
		last := &stages[len(stages)-1]
		last.Records = append(last.Records, record...)
	}
	return stages
}

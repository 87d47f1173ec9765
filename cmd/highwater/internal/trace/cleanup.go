package trace

import (
	"context"
	"fmt"
	"strings"
)

// maxLockedTables is how many times a trace's cleanup may fail to get a table's lock before it gives up removing the
// triggers.
const maxLockedTables = 3

// readObjects returns the statements that drop the triggers, by table, and the names of the trace's log tables.
func readObjects(ctx context.Context, d Database) (drops map[string][]string, logs []string, err error) {
	var name, drop string
	drops = map[string][]string{}
	err = d.each(ctx, d.objects(), []any{&name, &drop}, func() {
		if drop == "" {
			logs = append(logs, name)
		} else {
			drops[name] = append(drops[name], drop)
		}
	})
	return drops, logs, err
}

func removeTriggers(ctx context.Context, d Database) error {
	drops, _, err := readObjects(ctx, d)
	if err != nil {
		return err
	}
	var failed []string
	for name, statements := range drops {
		if failure := d.exec(ctx, statements...); failure != nil {
			failed, err = append(failed, name), failure
		}
		if len(failed) == maxLockedTables {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", strings.Join(failed, ", "), err)
	}
	return nil
}

func removeAll(ctx context.Context, d Database) error {
	drops, logs, err := readObjects(ctx, d)
	if err != nil || len(drops)+len(logs) == 0 {
		return err
	}
	if err := removeTriggers(ctx, d); err != nil {
		return err
	}
	return d.exec(ctx, d.dropLog()...)
}

package sqlguard

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/shell"
)

// DefaultLockTimeout is the lock timeout of a guard that was never given a lock timeout.
const DefaultLockTimeout = 3 * time.Second

// Stored is what an earlier installation has left in the database.
type Stored struct {
	// These are the stored options. LockTimeout belongs to the whole guard, and is 0 only if there is no guard. The
	// other options are zero unless Found is set.
	fence.TableOptions
	// Found reports that this table, or the cooperative guard, is installed.
	Found bool
}

type options = fence.TableOptions

// option is a setting of a guard whose stored value a later installation can keep, instead of resetting it to the
// default.
type option struct {
	keep  fence.Keep
	name  string
	unset string                // the flag that selects the default
	flags func(*options) string // returns the flags that select the option's value, or "" for the default
	copy  func(to, from *options)
}

var all = []option{
	{0, "--resource", "", func(o *options) string { return repeated("--resource", o.Resource) }, nil},
	{fence.KeepMode, "--mode", "--mode enforce",
		func(o *options) string { return when(o.Mode == fence.Report, "--mode report") },
		func(to, from *options) { to.Mode = from.Mode }},
	{fence.KeepOperations, "--operations", "--operations insert,update,delete",
		func(o *options) string { return repeated("--operations", strings.Join(o.Operations, ",")) },
		func(to, from *options) { to.Operations = from.Operations }},
	{fence.KeepColumns, "--columns", "--all-columns",
		func(o *options) string { return repeated("--columns", strings.Join(o.Columns, ",")) },
		func(to, from *options) { to.Columns = from.Columns }},
	{fence.KeepAllowInsert, "--allow-insert", "--no-allow-insert",
		func(o *options) string { return when(o.AllowInsert, "--allow-insert") },
		func(to, from *options) { to.AllowInsert = from.AllowInsert }},
	{fence.KeepMaintainers, "--maintainer", "--no-maintainer",
		func(o *options) string { return repeated("--maintainer", o.Maintainers...) },
		func(to, from *options) { to.Maintainers = from.Maintainers }},
	{fence.KeepWriters, "--writer", "--default-writers",
		func(o *options) string { return repeated("--writer", o.Writers...) },
		func(to, from *options) { to.Writers = from.Writers }},
	{fence.KeepLockTimeout, "--lock-timeout", "--lock-timeout " + DefaultLockTimeout.String(),
		func(o *options) string {
			timeout := cmp.Or(o.LockTimeout, DefaultLockTimeout)
			return when(timeout != DefaultLockTimeout, "--lock-timeout "+timeout.String())
		},
		func(to, from *options) { to.LockTimeout = cmp.Or(from.LockTimeout, DefaultLockTimeout) }},
	{fence.KeepNoEvict, "--no-evict", "--evict",
		func(o *options) string { return when(o.NoEvict, "--no-evict") },
		func(to, from *options) { to.NoEvict = from.NoEvict && !to.Evict }},
}

func when(condition bool, flag string) string {
	if condition {
		return flag
	}
	return ""
}

func repeated(flag string, values ...string) string {
	var flags []string
	for _, value := range slices.Sorted(slices.Values(values)) {
		if value != "" {
			flags = append(flags, flag+" "+shell.Quote(value))
		}
	}
	return strings.Join(flags, " ")
}

// Apply copies the stored values of the options that o.Keep names into o, and checks that they suit o's other options.
func (s Stored) Apply(o *fence.TableOptions) error {
	for _, option := range all {
		if o.Keep&option.keep != 0 {
			option.copy(o, &s.TableOptions)
		}
	}
	return CheckOptions(o)
}

// Explain adds to the hint of a failed installation the options that it has taken over from the earlier installation,
// as selected by keep. The user did not give those options, but one of them can be the cause.
func (s Stored) Explain(keep fence.Keep, err error) error {
	var kept []string
	for _, option := range all {
		if flags := option.flags(&s.TableOptions); keep&option.keep != 0 && flags != "" {
			kept = append(kept, flags+" (unless you give "+option.unset+")")
		}
	}
	if len(kept) == 0 {
		return err
	}
	first := hint.Of(err)
	return hint.With(err, "%sthe installation keeps %s", when(first != "", first+"; "), strings.Join(kept, ", "))
}

// Compare lists the options that differ between s and after, which are the stored options before and after an
// installation. It also lists the options that keep has preserved.
func (s Stored) Compare(after Stored, keep fence.Keep) (r fence.Reconfiguration) {
	for _, option := range all {
		existed := s.Found || option.keep == fence.KeepLockTimeout && s.LockTimeout != 0
		switch from, to := option.flags(&s.TableOptions), option.flags(&after.TableOptions); {
		case existed && from != to:
			r.Changed = append(r.Changed, fence.OptionChange{From: cmp.Or(from, option.unset), To: cmp.Or(to, option.unset)})
		case existed && to != "" && keep&option.keep != 0:
			r.Kept = append(r.Kept, to)
		}
	}
	return r
}

// Refusal is a check at the start of an installation script from Plan. It stops the script if the database has a stored
// option that the user did not give, and that the script would reset to its default.
type Refusal struct {
	Query   string // returns a row if the script must fail
	Message string // the error's text, which must be short because MySQL truncates it
}

// Refusals returns the checks that stop an installation script from Plan from resetting the options in keep. queries
// has a query for each option, which must return a row if that option is stored with a value other than its default.
// Options without a query are not checked.
func Refusals(keep fence.Keep, queries map[fence.Keep]string) (refusals []Refusal) {
	for _, option := range all {
		if query := queries[keep&option.keep]; query != "" {
			refusals = append(refusals,
				Refusal{query, "this script would reset " + option.name + "; print it with its value, or with " + option.unset})
		}
	}
	return refusals
}

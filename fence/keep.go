package fence

// Keep is a set of [TableOptions] whose values an installation of a SQL guard takes from the earlier installation.
// Leave the fields of those options zero. Without an earlier installation they have their defaults.
//
// A script from Plan cannot adapt to the database. It fails before it changes anything if one of these options is
// stored with another value than its default.
type Keep uint

// Each of these constants keeps the field of [TableOptions] that it is named after.
const (
	KeepMode Keep = 1 << iota
	KeepOperations
	KeepColumns
	KeepAllowInsert
	KeepMaintainers
	KeepWriters // only PostgreSQL stores a table's writers; the other guards never remove a writer
	KeepLockTimeout
	KeepNoEvict
)

// Reconfiguration compares an installation's options with the options of the earlier installation. The options are
// written as flags of highwater fence install.
type Reconfiguration struct {
	Changed []OptionChange `json:"changed,omitempty"`
	// Kept lists the options that [Keep] has carried over from the earlier installation, unless they have their
	// defaults.
	Kept []string `json:"kept,omitempty"`
}

// OptionChange is an option that an installation has changed.
type OptionChange struct {
	From string `json:"from"`
	To   string `json:"to"`
}

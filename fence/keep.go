package fence

// Keep is a set of [TableOptions] that a reinstallation of a SQL guard leaves as the earlier installation stored them.
// Leave the fields of those options zero. In a first installation, they get their defaults.
//
// A SQL script from Plan cannot adopt stored values, because it is generated without access to the database. If a kept
// option is stored with a value other than its default, the script fails before it changes anything.
type Keep uint

// Each constant names a field of [TableOptions], for which a reinstallation then uses the earlier installation's value.
const (
	KeepMode Keep = 1 << iota
	KeepOperations
	KeepColumns
	KeepAllowInsert
	KeepMaintainers
	// KeepWriters keeps the roles that may present tokens. It matters only for PostgreSQL, which stores those roles for
	// each table. The other guards never take that permission away in a reinstallation.
	KeepWriters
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

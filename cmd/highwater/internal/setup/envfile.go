package setup

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/clientenv"
	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/internal/textfile"
)

// envFile is a highwater.env or an operator.env. Setting a variable leaves the rest of its text as the user wrote it.
// Its methods take and return names without the prefix HIGHWATER_.
type envFile struct {
	path, text  string
	assignments []assignment // positions in text, so text must be changed only through the method parse
	exported    bool         // whether new lines begin with "export"
	changed     []string     // the variables changed by the method set, with the prefix HIGHWATER_
}

func readEnvFile(path string) (*envFile, error) {
	text, err := textfile.Read(path)
	return newEnvFile(path, string(text)), err
}

func newEnvFile(path, text string) *envFile {
	f := &envFile{path: path}
	f.parse(text)
	return f
}

// parse stores text as the file's content in memory, and finds the assignments in it.
func (f *envFile) parse(text string) {
	f.text, f.assignments = text, findAssignments(assignmentLine, text)
}

// quoting matches the quoted and escaped parts of a value, which can continue on the next line.
const quoting = `'[^']*'|"(?:[^"\\]|\\(?s:.))*"|\\(?s:.)`

var (
	quoted            = regexp.MustCompile(quoting)
	assignmentLine    = assignmentPattern("HIGHWATER_")
	anyAssignmentLine = assignmentPattern("")
	furtherAssignment = regexp.MustCompile(`[\s;]HIGHWATER_\w+=`)
)

// assignmentPattern matches a variable's line. Its groups are "export", the name without prefix, the value, and a
// comment.
func assignmentPattern(prefix string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^[\t\pZ\p{Cf}]*(export[ \t]+)?` + prefix + `(\w+)[ \t]*=` +
		`((?:` + quoting + `|.)*?)(?:[ \t]+(#.*)?)?$`)
}

// Variables returns the values in a file of settings, by their full names. It expands no variable. The patterns are
// slow, so keep the result.
func Variables(content []byte) map[string]string {
	if text, err := textfile.Decode(content); err == nil {
		content = text
	}
	f, values := &envFile{text: string(content)}, map[string]string{}
	for _, a := range findAssignments(anyAssignmentLine, f.text) {
		values[a.name] = f.value(a)
	}
	return values
}

// assignment is a line that sets a variable. start and end are the byte offsets of the value in the file's text.
type assignment struct {
	name       string
	start, end int
	needsShell bool // the line has "export" or a comment, which systemd misreads
}

func findAssignments(line *regexp.Regexp, text string) (all []assignment) {
	for _, at := range line.FindAllStringSubmatchIndex(text, -1) {
		all = append(all, assignment{text[at[4]:at[5]], at[6], at[7], at[2] >= 0 || at[8] >= 0})
	}
	return all
}

// find returns a variable's last assignment, which is the one that counts.
func (f *envFile) find(name string) (_ assignment, ok bool) {
	for _, a := range slices.Backward(f.assignments) {
		if a.name == name {
			return a, true
		}
	}
	return assignment{}, false
}

// get returns a value without its quotes, or "". It expands no variable.
func (f *envFile) get(name string) string {
	a, _ := f.find(name)
	return f.value(a)
}

func (f *envFile) value(a assignment) string {
	value := strings.ReplaceAll(f.text[a.start:a.end], "\\\n", "")
	if !strings.ContainsAny(value, `'"\`) {
		return textfile.CleanSetting(value)
	}
	return textfile.CleanSetting(quoted.ReplaceAllStringFunc(value, func(part string) string {
		if part[0] == '\\' {
			return part[1:]
		}
		return part[1 : len(part)-1]
	}))
}

func (f *envFile) list(name string) []string { return clientenv.SplitURLs(f.get(name)) }

// set writes a value so that both systemd and a shell can read it.
func (f *envFile) set(name, value string) {
	a, found := f.find(name)
	if found && f.get(name) == value {
		return
	}
	f.changed = union(f.changed, "HIGHWATER_"+name)
	if found {
		f.parse(f.text[:a.start] + shell.Quote(value) + f.text[a.end:])
		return
	}
	text := f.text + missingNewline(f.text)
	if strings.HasSuffix(text, "\\\n") {
		text += "\n"
	}
	if f.exported {
		text += "export "
	}
	f.parse(text + "HIGHWATER_" + name + "=" + shell.Quote(value) + "\n")
}

// check fails if a line sets several variables, or has an unclosed quote. Setting a variable in such a file could
// overwrite or overlook another assignment.
func (f *envFile) check() error {
	for _, a := range f.assignments {
		value := f.text[a.start:a.end]
		if furtherAssignment.MatchString(value) || strings.ContainsAny(quoted.ReplaceAllString(value, ""), `'"`) {
			return fmt.Errorf("%s: must set one variable, and close its quotes", f.locate(a))
		}
	}
	return nil
}

func (f *envFile) locate(a assignment) string {
	return fmt.Sprintf("%s: line %d", f.path, 1+strings.Count(f.text[:a.start], "\n"))
}

// missingNewline returns a newline if the last line of text lacks one, and otherwise "".
func missingNewline(text string) string {
	if text == "" || strings.HasSuffix(text, "\n") {
		return ""
	}
	return "\n"
}

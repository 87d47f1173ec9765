package main

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// verbatimFlags are the flags that hold names, SQL or shell commands, in which quotes and spaces have a meaning.
var verbatimFlags = []string{
	"holder", "reason", "resource", "right", "sequence", "table", "columns", "maintainer", "writer", "restart", "break", "ssh",
}

// cleanSettings applies [textfile.CleanSetting] to the value of every flag that is not in verbatimFlags, whether the
// value comes from the command line or from the environment.
func cleanSettings(parser *kong.Kong) error {
	return kong.Visit(parser.Model, func(node kong.Visitable, next kong.Next) error {
		if flag, ok := node.(*kong.Flag); ok && !slices.Contains(verbatimFlags, flag.Name) {
			flag.Mapper = cleaningMapper{Mapper: flag.Mapper, isBool: flag.IsBool(), isPath: isPathFlag(flag)}
		}
		return next(nil)
	})
}

func isPathFlag(flag *kong.Flag) bool {
	return flag.Name == "dir" || strings.HasSuffix(flag.Name, "-dir") || strings.HasPrefix(flag.PlaceHolder, "FILE")
}

// cleaningMapper removes stray quotes and white space from a flag's value, before the flag's own mapper parses the
// value.
type cleaningMapper struct {
	kong.Mapper
	isBool, isPath bool
}

// IsBool tells kong whether the flag can appear without a value.
func (m cleaningMapper) IsBool() bool { return m.isBool }

// Decode removes stray quotes and white space from a value, and parses it. It leaves a path alone if the path exists
// exactly as written. Releases up to v0.2.0 created data directories with such characters in their names, and a node
// must keep finding its data there.
func (m cleaningMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	token := ctx.Scan.Peek()
	text, _ := token.Value.(string)
	isValue := token.Type == kong.FlagValueToken || !m.isBool && token.IsValue()
	if clean := textfile.CleanSetting(text); isValue && clean != text && !(m.isPath && pathExists(text)) {
		if m.isPath && clean == "" { // an empty path would turn off what the file provides, such as authentication
			return fmt.Errorf("must be a path, not %q; to use none, remove the setting", text)
		}
		ctx.Scan.Pop()
		ctx.Scan.PushTyped(clean, kong.FlagValueToken)
	}
	return m.Mapper.Decode(ctx, target)
}

func pathExists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// pathMistakes are signs that a path was written for a shell, and that no shell has read it.
var pathMistakes = []struct {
	pattern *regexp.Regexp
	problem string
}{
	{regexp.MustCompile(`\s#`), "a comment"},
	{regexp.MustCompile(`^['"“”‘’]|['"“”‘’]$`), "a stray quote"},
	{regexp.MustCompile(`\p{Cc}|\x{feff}`), "a control character"},
	{regexp.MustCompile(`^~(/|$)|^\$\w|\$[{(]`), "an unexpanded ~ or variable"},
}

// checkPaths refuses a path that is probably a mistake, so that no command creates it. If the path exists, it may
// hold data, and the result is only a warning.
func checkPaths(command *kong.Context) (warnings []string, err error) {
	for _, flag := range command.Flags() {
		if !isPathFlag(flag) || flag.Target.Kind() != reflect.String {
			continue
		}
		path, name := flag.Target.String(), settingName(command, flag)
		problem := pathProblem(path)
		if problem == "" {
			continue
		}
		if !pathExists(path) {
			return nil, hint.With(lease.BadRequest(name, "must be a plain path, but %q has %s", path, problem),
				"correct the setting; if the name is intended, create the file or directory first")
		}
		warnings = append(warnings, fmt.Sprintf("%s: using %q because it exists, although it has %s; "+
			"if you correct the setting, stop the process and move the data first", name, path, problem))
	}
	return warnings, nil
}

func pathProblem(path string) string {
	if textfile.CleanSetting(path) != path {
		return "quotes, white space or invisible characters around it"
	}
	for _, mistake := range pathMistakes {
		if mistake.pattern.MatchString(path) {
			return mistake.problem
		}
	}
	return ""
}

// settingName returns the flag or the environment variable that a value came from.
func settingName(command *kong.Context, flag *kong.Flag) string {
	if fromEnvironment(command, flag) {
		return flag.Envs[0]
	}
	return "--" + flag.Name
}

package postgres

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
)

// changedFunctions reports the guard's functions that differ from those that its version installs.
func changedFunctions(ctx context.Context, tx pgx.Tx, installed int) (findings []fence.Finding, err error) {
	rows, err := tx.Query(ctx, `
		select proname::text, prosecdef, array(select c from unnest(proconfig) c where c !~ '^lock_timeout='), prosrc
		from pg_proc where pronamespace = 'fence'::regnamespace`)
	if err != nil {
		return nil, err
	}
	var (
		have       = map[string]string{}
		name, body string
		definer    bool
		settings   []string
	)
	_, err = pgx.ForEachRow(rows, []any{&name, &definer, &settings, &body}, func() error {
		have[name] = checksum(definer, settings, body)
		return nil
	})
	if err != nil {
		return nil, err
	}
	want := recordedChecksums(min(max(installed, 2), version))
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if have[name] != want[name] {
			findings = append(findings, fence.Finding{Effect: fence.Broken, Subject: "fence." + name,
				Text: "the function is missing or was changed: reinstall the guard"})
		}
	}
	return findings, nil
}

// lexeme matches the parts of a function's body that normalize must tell apart: quoted text, the template of the
// trigger functions, and runs of comments and white space.
var lexeme = regexp.MustCompile(`(?s)'[^']*'|"[^"]*"|\$body\$.*?\$body\$|(?:--[^\r\n]*|\s)+`)

// normalize removes what migration tools and editors change without effect: comments, indentation and line endings.
func normalize(body string) string {
	return strings.Trim(lexeme.ReplaceAllStringFunc(body, func(text string) string {
		switch text[0] {
		case '\'', '"':
			return text
		case '$':
			// This is the $body$ template from which format() generates the trigger functions. Keep its comments,
			// because a % directive in a comment would still have an effect.
			return strings.Join(strings.Fields(text), " ")
		}
		return " "
	}), " ")
}

// checksum identifies a function's definition. Settings are name=value, in any order and letter case.
func checksum(definer bool, settings []string, body string) string {
	lines := []string{fmt.Sprint(definer)}
	for _, s := range settings {
		lines = append(lines, strings.NewReplacer(" = ", "=", `"`, "").Replace(strings.ToLower(s)))
	}
	slices.Sort(lines[1:])
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(append(lines, normalize(body)), "\n"))))
}

package main

import (
	"regexp"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// These patterns detect a separator or a comment at the end of a --rule, which would become part of the resource's name
// by mistake. A comment need not follow a space, because systemd removes the space after a quoted value. Valid names
// such as "invoice #{id}" and "build #1" do not match.
var (
	ruleSeparator = regexp.MustCompile(`[,;\\]$`)
	ruleComment   = regexp.MustCompile(`#\s|\s#($|[^{0-9])`)
)

// splitRules returns the rules in the values of --rule. A value with more than one "=>" has one rule on each line. Any
// other value is a single rule, even if it spans lines.
func splitRules(values []string, logger hclog.Logger) (rules []string, _ error) {
	for _, value := range values {
		if strings.Count(value, "=>") < 2 {
			rules = append(rules, value)
			continue
		}
		for line := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == '\n' || c == '\r' }) {
			rule := textfile.CleanSetting(line)
			if ruleSeparator.MatchString(rule) {
				return nil, errNotAlone(rule)
			}
			if rule != "" {
				rules = append(rules, rule)
			}
		}
	}
	for _, rule := range rules {
		if ruleComment.MatchString(strings.TrimSpace(rule)) {
			return nil, errNotAlone(rule)
		}
		if strings.Contains(rule, "#") {
			logger.Warn("a rule's # is part of the resource's name, and begins no comment", "rule", rule)
		}
	}
	return rules, nil
}

func errNotAlone(rule string) error {
	return lease.BadRequest("--rule", "%q: must be alone on its line, without a separator or a comment", rule)
}

// Package finding creates the [fence.Finding] values that have a Kind, such as warnings, so that their text always
// begins with that kind.
package finding

import "github.com/highwater/highwater/fence"

// New returns a finding whose text begins with its kind, as [fence.Finding] promises.
func New(effect fence.Effect, kind fence.FindingKind, subject, text string) fence.Finding {
	return fence.Finding{Effect: effect, Subject: subject, Text: string(kind) + ": " + text, Kind: kind}
}

// Warning returns a note that calls for an action.
func Warning(subject, text string) fence.Finding {
	return New(fence.Note, fence.KindWarning, subject, text)
}

// Exemption returns a note about writes that need no token.
func Exemption(subject, text string) fence.Finding {
	return New(fence.Note, fence.KindExemption, subject, text)
}

package kube

import "encoding/json"

// precondition is the resource version that a request's body requires its object to have.
type precondition struct {
	version string // empty if the body names none, or is not a JSON object

	body, parent map[string]json.RawMessage
	parentName   string
}

// findPrecondition looks in an object, a merge patch or the options of a delete.
func findPrecondition(body []byte) precondition {
	for _, name := range []string{"metadata", "preconditions"} {
		p := precondition{parentName: name}
		if json.Unmarshal(body, &p.body) == nil && json.Unmarshal(p.body[name], &p.parent) == nil &&
			json.Unmarshal(p.parent["resourceVersion"], &p.version) == nil {
			return p
		}
	}
	return precondition{}
}

// replace returns the body with another resource version. Marshalling cannot fail, because all of it was parsed.
func (p precondition) replace(version string) []byte {
	p.parent["resourceVersion"], _ = json.Marshal(version)
	p.body[p.parentName], _ = json.Marshal(p.parent)
	body, _ := json.Marshal(p.body)
	return body
}

package storage

import "github.com/go-json-experiment/json"

// lastIPsKey holds a JSON object from each member's host:port to its IP address. Released versions ignore it.
var lastIPsKey = []byte("HighwaterLastIPs")

// LastIPs returns what SaveLastIPs stored. An unreadable value counts as none, because DNS can replace it.
func (s *Store) LastIPs() (ips map[string]string) {
	stored, err := s.Stable.Get(lastIPsKey)
	if err == nil {
		err = json.Unmarshal(stored, &ips)
	}
	if err != nil && !isNotFound(err) {
		s.logger.Warn("cannot read the members' last IP addresses", "error", err)
		return nil
	}
	return ips
}

// SaveLastIPs stores the IP addresses at which the members' names were last reached.
func (s *Store) SaveLastIPs(ips map[string]string) error {
	b, err := json.Marshal(ips, json.Deterministic(true))
	if err != nil {
		return err
	}
	return s.Stable.Set(lastIPsKey, b)
}

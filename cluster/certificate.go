package cluster

import (
	"crypto/tls"

	"github.com/highwater/highwater/cluster/internal/peer"
)

// CheckCertificate returns why nodes that trust the CAs in config would reject its certificate as this node's, or nil.
// It does not check the period of validity.
func (c Config) CheckCertificate(config *tls.Config) error {
	members, err := c.members()
	if err != nil {
		return err
	}
	_, addr := c.advertise(members)
	return peer.CheckOwnCertificate(config, c.NodeID, addr)
}

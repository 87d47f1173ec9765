package main

import (
	"slices"

	"github.com/highwater/highwater/test/bench/system"
)

// systems returns the contender for each value of --systems.
func (b *benchmark) systems() map[string]contender {
	goClient := &system.Highwater{Binary: b.Highwater, GoClient: true}
	return map[string]contender{
		"go-client":   {name: "Highwater, Go client", service: goClient, roams: true},
		"go-balanced": {name: "Highwater, Go client through HAProxy", service: goClient, balanced: true},
		"highwater":   {name: "Highwater, minimal client", service: &system.Highwater{Binary: b.Highwater}},
		"baseline":    {name: "Baseline, Go client", service: &system.Highwater{Binary: b.Baseline, GoClient: true}, roams: true},
		"etcd":        {name: "etcd", service: system.Etcd{Binary: b.etcd}, reference: true, streams: true},
		"zookeeper":   {name: "ZooKeeper", service: system.ZooKeeper{Jar: b.ZookeeperJar}, reference: true, jvm: true},
	}
}

// choose returns the systems that --systems selects, one per name, and what to call their reference. Without a peer,
// that is the baseline.
func (b *benchmark) choose(systems map[string]contender) (chosen []*contender, reference string) {
	var baseline *contender
	for _, id := range b.Systems {
		c, offered := systems[id]
		if !offered || slices.ContainsFunc(chosen, func(other *contender) bool { return other.name == c.name }) {
			continue
		}
		chosen = append(chosen, &c)
		if id == "baseline" {
			baseline = &c
		}
	}
	if baseline != nil && !slices.ContainsFunc(chosen, isReference) {
		baseline.reference = true
		return chosen, "the baseline"
	}
	return chosen, "the best peer"
}

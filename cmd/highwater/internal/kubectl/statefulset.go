package kubectl

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"
)

const (
	fieldManager    = "highwater-recover"
	replacesSetting = "HIGHWATER_REPLACES"
)

// StatefulSet has the parts of a Kubernetes StatefulSet that a recovery needs.
type StatefulSet struct {
	UID, ResourceVersion string
	Generation           int // rises with each change of the spec
	Annotations          map[string]string
	Replicas             int
	// DeletesClaims means that a scale-down deletes the PersistentVolumeClaims of the pods that it removes.
	DeletesClaims bool
	// ReadsReplaced means that the pod template gets HIGHWATER_REPLACES from the ConfigMap that [Client.SetReplaced]
	// writes. HidesReplaced means that it gets the variable from another object, so the value is unknown.
	ReadsReplaced, HidesReplaced bool
	// OwnReplaced has the cluster IDs in HIGHWATER_REPLACES, if the pod template sets that variable directly.
	OwnReplaced []string

	selector, podLabels map[string]string
	podSpec, claimSpec  object
}

type metadata struct {
	Name, UID, ResourceVersion, DeletionTimestamp string
	Generation                                    int
	Labels, Annotations                           map[string]string
	ManagedFields                                 []struct{ Manager string }
}

type rawStatefulSet struct {
	Metadata metadata
	Spec     struct {
		Replicas                             int
		PersistentVolumeClaimRetentionPolicy struct{ WhenScaled string }
		Selector                             struct{ MatchLabels map[string]string }
		Template                             struct {
			Metadata metadata
			Spec     object
		}
		VolumeClaimTemplates []struct {
			Metadata metadata
			Spec     object
		}
	}
}

// named returns the last element of a JSON array that has this name, or nil.
func named(list any, name string) (found object) {
	items, _ := list.([]any)
	for _, item := range items {
		if o, _ := item.(object); o["name"] == name {
			found = o
		}
	}
	return found
}

func (c Client) read(raw rawStatefulSet) (StatefulSet, error) {
	m, spec := raw.Metadata, raw.Spec
	set := StatefulSet{
		UID: m.UID, ResourceVersion: m.ResourceVersion, Generation: m.Generation, Annotations: m.Annotations,
		Replicas: spec.Replicas, DeletesClaims: spec.PersistentVolumeClaimRetentionPolicy.WhenScaled == "Delete",
		selector: spec.Selector.MatchLabels, podLabels: spec.Template.Metadata.Labels, podSpec: spec.Template.Spec,
	}
	for _, claim := range spec.VolumeClaimTemplates {
		if claim.Metadata.Name == dataVolume {
			set.claimSpec = claim.Spec
		}
	}
	node := named(set.podSpec["containers"], container)
	if node == nil || set.claimSpec == nil {
		return set, fmt.Errorf("the StatefulSet %s must have a container named %s, and a volume named %s", c.Name, container, dataVolume)
	}
	variable := named(node["env"], replacesSetting)
	value, _ := variable["value"].(string)
	source, _ := variable["valueFrom"].(object)
	reference, _ := source["configMapKeyRef"].(object)
	set.OwnReplaced, set.ReadsReplaced = splitIDs(value), reference["name"] == c.replacesName() && reference["key"] == replacesSetting
	set.HidesReplaced = source != nil && !set.ReadsReplaced
	return set, nil
}

// StatefulSet fetches the nodes' StatefulSet.
func (c Client) StatefulSet(ctx context.Context) (StatefulSet, error) {
	var raw rawStatefulSet
	if err := c.call(ctx, &raw, nil, "get", "statefulset", c.Name); err != nil {
		return StatefulSet{}, err
	}
	return c.read(raw)
}

// Change is one atomic update of a StatefulSet.
type Change struct {
	Annotations map[string]string // the annotations to set; all others stay
	Replicas    int
	// ReadReplaced edits the pod template to take HIGHWATER_REPLACES from the ConfigMap that [Client.SetReplaced]
	// writes.
	ReadReplaced bool
}

// Update returns the new StatefulSet, or ErrConflict if anything has changed since from was read.
func (c Client) Update(ctx context.Context, from StatefulSet, change Change) (StatefulSet, error) {
	spec := object{"replicas": change.Replicas}
	if change.ReadReplaced {
		source := object{"configMapKeyRef": object{"name": c.replacesName(), "key": replacesSetting, "optional": true}}
		env := []object{{"name": replacesSetting, "value": nil, "valueFrom": source}}
		spec["template"] = object{"spec": object{"containers": []object{{"name": container, "env": env}}}}
	}
	patch, err := json.Marshal(object{"metadata": object{"resourceVersion": from.ResourceVersion, "annotations": change.Annotations}, "spec": spec})
	if err != nil {
		return from, err
	}
	var raw rawStatefulSet
	err = c.call(ctx, &raw, nil, "patch", "statefulset", c.Name, "--type=strategic", "--field-manager", fieldManager, "--patch", string(patch))
	if err != nil {
		return from, err
	}
	return c.read(raw)
}

// Disown removes this command from the StatefulSet's field managers. Otherwise a server-side apply, which Helm 4 uses,
// would refuse to change a field that Update has set.
func (c Client) Disown(ctx context.Context) error {
	var raw rawStatefulSet
	err := c.call(ctx, &raw, nil, "get", "statefulset", c.Name, "--show-managed-fields")
	i := slices.Index(raw.Metadata.ManagedFields, struct{ Manager string }{fieldManager})
	if err != nil || i < 0 {
		return err
	}
	patch := fmt.Sprintf(`[{"op": "test", "path": "%s%d/manager", "value": %q}, {"op": "remove", "path": "%[1]s%[2]d"}]`,
		"/metadata/managedFields/", i, fieldManager)
	return c.call(ctx, &raw, nil, "patch", "statefulset", c.Name, "--type=json", "--patch", patch)
}

func (c Client) replacesName() string { return c.Name + "-replaces" }

func splitIDs(list string) []string {
	return strings.Fields(strings.ReplaceAll(list, ",", " "))
}

// Replaced returns the cluster IDs in the ConfigMap NAME-replaces, which may be missing.
func (c Client) Replaced(ctx context.Context) ([]string, error) {
	var found struct{ Data map[string]string }
	err := c.call(ctx, &found, nil, "get", "configmap", c.replacesName(), "--ignore-not-found")
	return splitIDs(found.Data[replacesSetting]), err
}

// SetReplaced stores ids as HIGHWATER_REPLACES in the ConfigMap NAME-replaces, where NAME is the StatefulSet's name.
// The ConfigMap has no owner and belongs to no Helm release, so it outlasts upgrades and rollbacks.
func (c Client) SetReplaced(ctx context.Context, set StatefulSet, ids []string) error {
	// These annotations keep Argo CD from deleting the ConfigMap, which has the release's labels but is not in the chart.
	keep := object{"argocd.argoproj.io/sync-options": "Prune=false", "argocd.argoproj.io/compare-options": "IgnoreExtraneous"}
	return c.call(ctx, new(struct{}), object{
		"apiVersion": "v1", "kind": "ConfigMap", "data": object{replacesSetting: strings.Join(ids, ",")},
		"metadata": object{"name": c.replacesName(), "labels": set.selector, "annotations": keep},
	}, "apply", "--server-side", "--force-conflicts", "--field-manager", fieldManager, "--validate=false", "--filename=-")
}

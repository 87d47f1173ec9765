package nodes

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

// The volumes of the default class are directories. Like a cloud's disks, they belong to root at first, honour fsGroup,
// and can follow a pod to any node. They have no size and no attachment.
const storageClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: directory, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: highwater.invalid/directory
allowVolumeExpansion: true
`

// A volume of the class local stays on the node of the first pod that uses it.
const localClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: highwater.invalid/directory
volumeBindingMode: WaitForFirstConsumer
`

// DefaultToLocalVolumes gives each later claim that names no class a volume that cannot leave its node.
func (c *Cluster) DefaultToLocalVolumes() {
	c.Kubectl(c.t, "annotate", "storageclass", "directory", "storageclass.kubernetes.io/is-default-class-")
	c.Apply(c.t, localClass)
}

// VolumeDir returns the directory that holds a claim's files.
func (c *Cluster) VolumeDir(claim *corev1.PersistentVolumeClaim) string {
	return filepath.Join(c.dir, "pvc-"+string(claim.UID))
}

func (c *Cluster) provisionVolumes() {
	c.Apply(c.t, storageClass)
	controlplane.Watch(c.t, c.Plane, "/api/v1/persistentvolumeclaims", c.provision)
}

// provision creates a volume for a new claim. The controller manager then binds the two.
func (c *Cluster) provision(claim *corev1.PersistentVolumeClaim) {
	class := "directory"
	nodes := corev1.NodeSelectorRequirement{Key: corev1.LabelOSStable, Operator: corev1.NodeSelectorOpExists}
	if name := claim.Spec.StorageClassName; name != nil && *name == "local" {
		node := claim.Annotations["volume.kubernetes.io/selected-node"]
		if node == "" {
			return
		}
		class, nodes = *name, corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}
	}
	dir := c.VolumeDir(claim)
	err := os.Mkdir(dir, 0o755)
	if errors.Is(err, fs.ErrExist) {
		return
	}
	c.check(err)
	c.check(os.Mkdir(filepath.Join(dir, "lost+found"), 0o700)) // as on a new ext4 file system
	c.check(c.Create("/api/v1/persistentvolumes", &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: filepath.Base(dir)},
		Spec: corev1.PersistentVolumeSpec{
			StorageClassName: class, Capacity: claim.Spec.Resources.Requests, AccessModes: claim.Spec.AccessModes,
			ClaimRef:               &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: dir}},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{
				NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{nodes}}},
			}},
		},
	}))
}

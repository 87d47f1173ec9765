package kubelet

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The volumes of this class are directories. Like a cloud's disks, they can move to another node. Their size is not
// enforced.
const storageClass = "directory"

// attachment says where a ReadWriteOnce claim is in use.
type attachment struct {
	node string
	pods []*pod
}

func (k *Kubelet) createStorageClass() {
	_, err := k.Client.StorageV1().StorageClasses().Create(k.ctx, &storagev1.StorageClass{
		ObjectMeta: metav1.ObjectMeta{
			Name: storageClass, Annotations: map[string]string{"storageclass.kubernetes.io/is-default-class": "true"},
		},
		Provisioner: "highwater.invalid/directory", AllowVolumeExpansion: new(true),
	}, metav1.CreateOptions{})
	must(k.t, err)
}

// VolumeDir returns the directory that holds a claim's files.
func (k *Kubelet) VolumeDir(claim *corev1.PersistentVolumeClaim) string {
	return filepath.Join(k.dir, "pvc-"+string(claim.UID))
}

// provision creates a volume for a claim. The controller manager then binds the two.
func (k *Kubelet) provision(object any) {
	claim := object.(*corev1.PersistentVolumeClaim)
	dir := k.VolumeDir(claim)
	k.check(os.Mkdir(dir, 0o755))
	k.check(os.Mkdir(filepath.Join(dir, "lost+found"), 0o700)) // as on a new ext4 file system
	_, err := k.Client.CoreV1().PersistentVolumes().Create(k.ctx, &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: filepath.Base(dir)},
		Spec: corev1.PersistentVolumeSpec{
			StorageClassName: storageClass, Capacity: claim.Spec.Resources.Requests, AccessModes: claim.Spec.AccessModes,
			ClaimRef:               &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: dir}},
		},
	}, metav1.CreateOptions{})
	k.check(err)
}

// attach returns a claim's directory. It fails while the claim is ReadWriteOnce and in use on another node.
func (k *Kubelet) attach(p *pod, name string) (string, error) {
	claim, err := lookup[corev1.PersistentVolumeClaim](k.claims, p.Namespace, name)
	if err != nil {
		return "", err
	}
	if claim.DeletionTimestamp != nil {
		return "", fmt.Errorf("claim %s is being deleted", name)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOnce) {
		old := k.attachments[claim.UID]
		if len(old.pods) > 0 && old.node != p.Spec.NodeName {
			return "", fmt.Errorf("claim %s is attached to %s", name, old.node)
		}
		k.attachments[claim.UID] = attachment{p.Spec.NodeName, append(old.pods, p)}
	}
	return k.VolumeDir(claim), nil
}

func (k *Kubelet) detach(p *pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for claim, old := range k.attachments {
		k.attachments[claim] = attachment{old.node, slices.DeleteFunc(old.pods, func(user *pod) bool { return user == p })}
	}
}

package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// volumes is the state of a pod's volumes. One goroutine at a time uses it.
type volumes struct {
	mounted map[string]*volume
	tokens  map[*corev1.ServiceAccountTokenProjection]token
}

type volume struct {
	dir      string
	readOnly bool
	files    map[string]file // of a projected volume, by path
}

type file struct {
	data []byte
	mode fs.FileMode
}

type token struct {
	value  string
	issued time.Time
}

// syncVolumes mounts the volumes that are missing, and updates the projected ones.
func (p *pod) syncVolumes() error {
	if p.volumes.mounted == nil {
		p.volumes = volumes{map[string]*volume{}, map[*corev1.ServiceAccountTokenProjection]token{}}
	}
	for _, spec := range p.Spec.Volumes {
		v := p.volumes.mounted[spec.Name]
		if v == nil {
			var err error
			if v, err = p.mount(spec); err != nil {
				return err
			}
			p.volumes.mounted[spec.Name] = v
		}
		if projection := asProjection(spec); projection != nil {
			if err := p.project(v, projection); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pod) mount(spec corev1.Volume) (*volume, error) {
	if claim := spec.PersistentVolumeClaim; claim != nil {
		dir, err := p.k.attach(p, claim.ClaimName)
		if err == nil && !claim.ReadOnly {
			err = p.applyFSGroup(dir)
		}
		return &volume{dir: dir, readOnly: claim.ReadOnly}, err
	}
	if spec.EmptyDir == nil && asProjection(spec) == nil {
		p.unsupported(&spec)
	}
	v := &volume{dir: filepath.Join(p.dir, spec.Name), readOnly: spec.EmptyDir == nil}
	return v, errors.Join(os.MkdirAll(v.dir, 0o777), os.Chmod(v.dir, 0o777))
}

// applyFSGroup lets the pod's fsGroup read and write everything in a volume.
func (p *pod) applyFSGroup(dir string) error {
	group := p.Spec.SecurityContext.FSGroup
	if group == nil {
		return nil
	}
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Lchown(path, -1, int(*group)), os.Chmod(path, mode))
	})
}

// asProjection returns nil for a volume whose files do not come from the API server.
func asProjection(spec corev1.Volume) *corev1.ProjectedVolumeSource {
	one := func(mode *int32, source corev1.VolumeProjection) *corev1.ProjectedVolumeSource {
		return &corev1.ProjectedVolumeSource{DefaultMode: mode, Sources: []corev1.VolumeProjection{source}}
	}
	if s := spec.Secret; s != nil {
		return one(s.DefaultMode, corev1.VolumeProjection{Secret: &corev1.SecretProjection{
			LocalObjectReference: corev1.LocalObjectReference{Name: s.SecretName}, Items: s.Items, Optional: s.Optional,
		}})
	}
	if c := spec.ConfigMap; c != nil {
		return one(c.DefaultMode, corev1.VolumeProjection{ConfigMap: &corev1.ConfigMapProjection{
			LocalObjectReference: c.LocalObjectReference, Items: c.Items, Optional: c.Optional,
		}})
	}
	return spec.Projected
}

func (p *pod) project(v *volume, projection *corev1.ProjectedVolumeSource) error {
	files, mode := map[string]file{}, *projection.DefaultMode
	for _, source := range projection.Sources {
		var err error
		switch {
		case source.Secret != nil:
			err = addKeys(files, p.secret, corev1.ConfigMapProjection(*source.Secret), mode)
		case source.ConfigMap != nil:
			err = addKeys(files, p.configMap, *source.ConfigMap, mode)
		case source.DownwardAPI != nil:
			for _, item := range source.DownwardAPI.Items {
				files[item.Path] = file{[]byte(p.field(item.FieldRef.FieldPath)), fs.FileMode(mode)}
			}
		case source.ServiceAccountToken != nil:
			var value string
			value, err = p.token(source.ServiceAccountToken)
			files[source.ServiceAccountToken.Path] = file{[]byte(value), fs.FileMode(mode)}
		default:
			p.unsupported(&source)
		}
		if err != nil {
			return err
		}
	}
	if reflect.DeepEqual(files, v.files) {
		return nil
	}
	v.files = files
	return writeAtomically(v.dir, files, p.Spec.SecurityContext.FSGroup)
}

func addKeys(files map[string]file, read dataSource, source corev1.ConfigMapProjection, mode int32) error {
	data, err := read(source.Name, source.Optional)
	if err != nil {
		return err
	}
	if len(source.Items) == 0 {
		for key, value := range data {
			files[key] = file{value, fs.FileMode(mode)}
		}
	}
	for _, item := range source.Items {
		if value, found := data[item.Key]; found {
			files[item.Path] = file{value, fs.FileMode(*cmp.Or(item.Mode, &mode))}
		} else if !ptr.Deref(source.Optional, false) {
			return fmt.Errorf("%s has no key %q", source.Name, item.Key)
		}
	}
	return nil
}

// writeAtomically uses the kubelet's layout, which programs that reload files have to cope with: each name is a link
// into ..data, and ..data is a link that is replaced.
func writeAtomically(dir string, files map[string]file, group *int64) error {
	version := fmt.Sprintf("..%d", time.Now().UnixNano())
	errs := []error{os.Mkdir(filepath.Join(dir, version), 0o755)}
	for name, f := range files {
		path := filepath.Join(dir, version, name)
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, f.data, f.mode))
		if group != nil {
			errs = append(errs, os.Chown(path, -1, int(*group)), os.Chmod(path, f.mode|0o440))
		}
		top, _, _ := strings.Cut(name, "/")
		if err := os.Symlink(filepath.Join("..data", top), filepath.Join(dir, top)); !errors.Is(err, fs.ErrExist) {
			errs = append(errs, err)
		}
	}
	next := filepath.Join(dir, "..data_tmp")
	return errors.Join(append(errs, os.Symlink(version, next), os.Rename(next, filepath.Join(dir, "..data")))...)
}

// token returns a token that the API server has bound to this pod. It is replaced after 80% of its lifetime.
func (p *pod) token(source *corev1.ServiceAccountTokenProjection) (string, error) {
	p.k.mu.Lock()
	rotated := p.k.rotated
	p.k.mu.Unlock()
	if old := p.volumes.tokens[source]; old.issued.After(rotated) && time.Since(old.issued) < seconds(*source.ExpirationSeconds)*8/10 {
		return old.value, nil
	}
	spec := authenticationv1.TokenRequestSpec{
		ExpirationSeconds: source.ExpirationSeconds,
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: p.Name, UID: p.UID},
	}
	if source.Audience != "" {
		spec.Audiences = []string{source.Audience}
	}
	response, err := p.k.Client.CoreV1().ServiceAccounts(p.Namespace).CreateToken(p.k.ctx, p.Spec.ServiceAccountName,
		&authenticationv1.TokenRequest{Spec: spec}, metav1.CreateOptions{})
	if err != nil {
		return "", err
	}
	p.volumes.tokens[source] = token{response.Status.Token, time.Now()}
	return response.Status.Token, nil
}

// dataSource reads a Secret or ConfigMap. One that is optional and missing is empty.
type dataSource func(name string, optional *bool) (map[string][]byte, error)

func (p *pod) secret(name string, optional *bool) (map[string][]byte, error) {
	secret, err := lookup[corev1.Secret](p.k.secrets, p.Namespace, name)
	if err != nil {
		return nil, unlessOptional(err, optional)
	}
	return secret.Data, nil
}

func (p *pod) configMap(name string, optional *bool) (map[string][]byte, error) {
	configMap, err := lookup[corev1.ConfigMap](p.k.configMaps, p.Namespace, name)
	if err != nil {
		return nil, unlessOptional(err, optional)
	}
	data := map[string][]byte{}
	maps.Copy(data, configMap.BinaryData)
	for key, value := range configMap.Data {
		data[key] = []byte(value)
	}
	return data, nil
}

func unlessOptional(err error, optional *bool) error {
	if ptr.Deref(optional, false) {
		return nil
	}
	return err
}

package kubelet

import (
	"fmt"
	"regexp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// environment returns the variables that Kubernetes gives a container, without those of its image.
func (p *pod) environment(c corev1.Container) (map[string]string, error) {
	env := map[string]string{"KUBERNETES_SERVICE_HOST": "kubernetes.default.svc", "KUBERNETES_SERVICE_PORT": "443"}
	if ptr.Deref(p.Spec.EnableServiceLinks, true) {
		p.addServiceLinks(env)
	}
	for _, from := range c.EnvFrom {
		var data map[string][]byte
		var err error
		if ref := from.ConfigMapRef; ref != nil {
			data, err = p.configMap(ref.Name, ref.Optional)
		} else {
			data, err = p.secret(from.SecretRef.Name, from.SecretRef.Optional)
		}
		if err != nil {
			return nil, err
		}
		for key, value := range data {
			env[from.Prefix+key] = string(value)
		}
	}
	for _, variable := range c.Env {
		var err error
		switch from := variable.ValueFrom; {
		case from == nil:
			env[variable.Name] = expand(variable.Value, env)
		case from.FieldRef != nil:
			env[variable.Name] = p.field(from.FieldRef.FieldPath)
		case from.SecretKeyRef != nil:
			err = setFromKey(env, variable.Name, p.secret, corev1.ConfigMapKeySelector(*from.SecretKeyRef))
		case from.ConfigMapKeyRef != nil:
			err = setFromKey(env, variable.Name, p.configMap, *from.ConfigMapKeyRef)
		default:
			p.unsupported(from)
		}
		if err != nil {
			return nil, err
		}
	}
	return env, nil
}

// addServiceLinks adds variables such as HIGHWATER_PORT, which programs can mistake for their own settings.
func (p *pod) addServiceLinks(env map[string]string) {
	for _, object := range p.k.services.List() {
		if s := object.(*corev1.Service); s.Namespace == p.Namespace && s.Spec.ClusterIP != corev1.ClusterIPNone {
			name := strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
			env[name+"_PORT"] = fmt.Sprintf("tcp://%s:%d", s.Spec.ClusterIP, s.Spec.Ports[0].Port)
		}
	}
}

func setFromKey(env map[string]string, name string, read dataSource, ref corev1.ConfigMapKeySelector) error {
	data, err := read(ref.Name, ref.Optional)
	if value, found := data[ref.Key]; found {
		env[name] = string(value)
	} else if err == nil && !ptr.Deref(ref.Optional, false) {
		err = fmt.Errorf("%s has no key %q", ref.Name, ref.Key)
	}
	return err
}

func (p *pod) field(path string) string {
	value, found := map[string]string{
		"metadata.name": p.Name, "metadata.namespace": p.Namespace, "metadata.uid": string(p.UID),
		"spec.nodeName": p.Spec.NodeName, "status.podIP": p.ip,
	}[path]
	if !found {
		p.unsupported(path)
	}
	return value
}

var reference = regexp.MustCompile(`\$\$|\$\(\w+\)`)

// expand replaces $(NAME) if the variable is defined, and $$ with $.
func expand(text string, env map[string]string) string {
	return reference.ReplaceAllStringFunc(text, func(match string) string {
		if match == "$$" {
			return "$"
		}
		if value, found := env[match[2:len(match)-1]]; found {
			return value
		}
		return match
	})
}

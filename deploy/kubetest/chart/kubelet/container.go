package kubelet

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

func docker(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("docker", args...)
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", args[0], err, &stderr)
	}
	return strings.TrimSpace(string(stdout)), nil
}

// label marks the containers and networks of this process.
var label = fmt.Sprintf("highwater.kubetest=%d", os.Getpid())

// RemoveAll removes the containers and networks of this process, for a test binary that must exit without cleaning up.
func RemoveAll() {
	containers, _ := docker("ps", "--all", "--quiet", "--filter=label="+label)
	docker(append([]string{"rm", "--force", "--volumes"}, strings.Fields(containers)...)...)
	docker("network", "prune", "--force", "--filter=label="+label)
}

func logs(id string) string {
	text, _ := exec.Command("docker", "logs", id).CombinedOutput()
	return string(text)
}

// dockerArgs translates a container to the arguments of docker run.
func (p *pod) dockerArgs(c corev1.Container) ([]string, error) {
	env, err := p.environment(c)
	if err != nil {
		return nil, err
	}
	args := []string{
		"run", "--detach", "--pull=never", "--no-healthcheck", "--label=" + label,
		"--network=" + p.k.network.name, "--ip=" + p.ip,
		"--hostname=" + cmp.Or(p.Spec.Hostname, p.Name),
		"--volume=" + filepath.Join(p.dir, "resolv.conf") + ":/etc/resolv.conf:ro",
	}
	args = append(args, p.securityArgs(ptr.Deref(c.SecurityContext, corev1.SecurityContext{}))...)
	if limit := c.Resources.Limits.Memory(); !limit.IsZero() {
		args = append(args, fmt.Sprintf("--memory=%d", limit.Value()))
	}
	for name, value := range env {
		args = append(args, "--env="+name+"="+value)
	}
	for _, mount := range c.VolumeMounts {
		volume := p.volumes.mounted[mount.Name]
		mode := "rw"
		if mount.ReadOnly || volume.readOnly {
			mode = "ro"
		}
		args = append(args, fmt.Sprintf("--volume=%s:%s:%s", filepath.Join(volume.dir, mount.SubPath), mount.MountPath, mode))
	}
	command := slices.Concat(c.Command, c.Args)
	for i := range command {
		command[i] = expand(command[i], env)
	}
	if len(c.Command) > 0 {
		args, command = append(args, "--entrypoint="+command[0]), command[1:]
	}
	return slices.Concat(args, []string{p.k.images[c.Image]}, command), nil
}

// securityArgs never grants more than Docker's defaults, which include its seccomp profile.
func (p *pod) securityArgs(c corev1.SecurityContext) (args []string) {
	shared := p.Spec.SecurityContext
	if user := cmp.Or(c.RunAsUser, shared.RunAsUser); user != nil {
		args = append(args, fmt.Sprintf("--user=%d:%d", *user, ptr.Deref(cmp.Or(c.RunAsGroup, shared.RunAsGroup), 0)))
	}
	if shared.FSGroup != nil {
		args = append(args, fmt.Sprintf("--group-add=%d", *shared.FSGroup))
	}
	if ptr.Deref(c.ReadOnlyRootFilesystem, false) {
		args = append(args, "--read-only")
	}
	if !ptr.Deref(c.AllowPrivilegeEscalation, true) {
		args = append(args, "--security-opt=no-new-privileges")
	}
	for _, capability := range ptr.Deref(c.Capabilities, corev1.Capabilities{}).Drop {
		args = append(args, "--cap-drop="+string(capability))
	}
	return args
}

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

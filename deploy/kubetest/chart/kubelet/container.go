package kubelet

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/highwater/highwater/deploy/kubetest/controlplane"
	"github.com/highwater/highwater/internal/testkit"
)

// setpriv changes the user inside a container. Bubblewrap could do that only in a user namespace, where the process
// would keep root's access to the volumes.
const setpriv = "/usr/bin/setpriv"

// container is a process in a bubblewrap sandbox, in its pod's network namespace.
type container struct {
	name, id string
	env      []string
	asUser   []string    // runs the command that follows as the container's user, without capabilities
	process  *os.Process // has the ID 1 in the container
	log      testkit.Output

	exited   chan struct{}
	exitCode int
}

func (p *pod) startContainer(spec corev1.Container, image *Image, env map[string]string) (*container, error) {
	security := ptr.Deref(spec.SecurityContext, corev1.SecurityContext{})
	c := &container{name: spec.Name, asUser: p.asUser(security, image), exited: make(chan struct{})}
	all := maps.Clone(image.env)
	maps.Copy(all, env)
	for name, value := range all {
		c.env = append(c.env, name+"="+value)
	}
	bwrap, err := exec.LookPath("bwrap")
	if err != nil {
		return nil, err
	}
	args := slices.Concat([]string{"--net=" + p.netns(), bwrap, "--info-fd", "3"}, p.sandbox(spec, image))
	if ptr.Deref(security.ReadOnlyRootFilesystem, false) {
		args = append(args, "--remount-ro", "/")
	}
	cmd := controlplane.Command("nsenter", slices.Concat(args, c.asUser, command(spec, image, env))...)
	info, infoWriter, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer info.Close()
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = c.env, &c.log, &c.log, []*os.File{infoWriter}
	err = cmd.Start()
	infoWriter.Close()
	if err != nil {
		return nil, err
	}
	var child struct {
		PID int `json:"child-pid"`
	}
	if err := json.NewDecoder(info).Decode(&child); err != nil {
		return nil, fmt.Errorf("bwrap: %v: %s", cmd.Wait(), &c.log)
	}
	c.id = fmt.Sprintf("%d-%d", child.PID, time.Now().UnixMilli())
	c.process, _ = os.FindProcess(child.PID) // never fails on Linux
	go func() {
		cmd.Wait() // bubblewrap exits with the process's code, or with 128 plus its signal
		c.exitCode = cmd.ProcessState.ExitCode()
		close(c.exited)
	}()
	return c, nil
}

// sandbox returns the arguments of bubblewrap. The shared libraries are for setpriv, and for a binary built with cgo.
func (p *pod) sandbox(spec corev1.Container, image *Image) []string {
	args := []string{
		"--unshare-pid", "--as-pid-1", "--unshare-ipc", "--unshare-uts", "--hostname", cmp.Or(p.Spec.Hostname, p.Name),
		"--new-session", "--chdir", "/", "--proc", "/proc", "--dev", "/dev",
		"--ro-bind", "/lib", "/lib", "--ro-bind-try", "/lib64", "/lib64",
	}
	bind := func(how, source, target string) {
		args = append(args, "--dir", filepath.Dir(target), how, source, target) // an implicit parent would be private
	}
	bind("--ro-bind", setpriv, setpriv)
	bind("--ro-bind", image.binary, image.entrypoint[0])
	bind("--ro-bind", filepath.Join(p.dir, "resolv.conf"), "/etc/resolv.conf")
	for _, mount := range spec.VolumeMounts {
		volume, how := p.volumes.mounted[mount.Name], "--bind"
		if mount.ReadOnly || volume.readOnly {
			how = "--ro-bind"
		}
		bind(how, filepath.Join(volume.dir, mount.SubPath), mount.MountPath)
	}
	return args
}

func (p *pod) asUser(own corev1.SecurityContext, image *Image) []string {
	shared := p.Spec.SecurityContext
	user, group := image.user, image.group
	if chosen := cmp.Or(own.RunAsUser, shared.RunAsUser); chosen != nil {
		user, group = *chosen, 0
	}
	group = ptr.Deref(cmp.Or(own.RunAsGroup, shared.RunAsGroup), group)
	return []string{
		setpriv, fmt.Sprint("--reuid=", user), fmt.Sprint("--regid=", group),
		fmt.Sprint("--groups=", ptr.Deref(shared.FSGroup, group)),
		"--no-new-privs", "--inh-caps=-all", "--bounding-set=-all", "--",
	}
}

func command(spec corev1.Container, image *Image, env map[string]string) []string {
	words := slices.Concat(spec.Command, spec.Args)
	for i := range words {
		words[i] = expand(words[i], env)
	}
	switch {
	case len(spec.Command) > 0:
		return words
	case len(words) == 0:
		words = image.cmd
	}
	return slices.Concat(image.entrypoint, words)
}

// enter returns a command that runs in the container.
func (c *container) enter(ctx context.Context, command []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", slices.Concat(
		[]string{"--target", strconv.Itoa(c.process.Pid), "--all", "--root", "--wd"}, c.asUser, command)...)
	cmd.Env = c.env
	return cmd
}

// stop sends SIGTERM, and SIGKILL after the grace period. It returns when the container has exited.
func (c *container) stop(grace time.Duration) {
	if grace > 0 {
		c.process.Signal(syscall.SIGTERM) // fails only if it has exited
	}
	select {
	case <-c.exited:
	case <-time.After(grace):
		c.process.Kill()
		<-c.exited
	}
}

package nodes

import (
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Image is the path of an archive in the format of docker save.
type Image string

// ImageConfig has the settings of a Dockerfile's last stage.
type ImageConfig struct {
	User       string
	Env        []string
	Entrypoint []string
}

// ImageOf returns an image that has only a program of this machine, and its libraries. The program's path in the image
// is the first word of the entry point.
func ImageOf(t testing.TB, tag, program string, config ImageConfig) Image {
	t.Helper()
	dir := t.TempDir()
	install := func(from, to string) {
		testkit.Run(t, exec.Command("install", "-D", from, filepath.Join(dir, "root", to)))
	}
	install(program, config.Entrypoint[0])
	for _, library := range libraries(t, program) {
		install(library, library)
	}
	testkit.Run(t, exec.Command("tar", "-C", filepath.Join(dir, "root"), "-cf", filepath.Join(dir, "layer.tar"), "."))
	layer, err := os.ReadFile(filepath.Join(dir, "layer.tar"))
	must(t, err)
	for file, content := range map[string]any{
		"config.json": map[string]any{
			"architecture": runtime.GOARCH, "os": "linux", "config": config,
			"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(layer))}},
		},
		"manifest.json": []any{map[string]any{"Config": "config.json", "RepoTags": []string{tag}, "Layers": []string{"layer.tar"}}},
	} {
		text, err := json.Marshal(content)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, file), text, 0o644))
	}
	archive := filepath.Join(dir, "image.tar")
	testkit.Run(t, exec.Command("tar", "-C", dir, "-cf", archive, "layer.tar", "config.json", "manifest.json"))
	return Image(archive)
}

// libraries includes the dynamic loader, which ldd omits for a program that needs nothing else.
func libraries(t testing.TB, program string) []string {
	file, err := elf.Open(program)
	must(t, err)
	defer file.Close()
	section := file.Section(".interp")
	if section == nil {
		return nil
	}
	loader, err := section.Data()
	must(t, err)
	needed := regexp.MustCompile(`/\S+`).FindAllString(testkit.Run(t, exec.Command("ldd", program)), -1)
	return append(needed, strings.TrimRight(string(loader), "\x00"))
}

// Pause is an image whose process only waits.
const Pause = "pause:local"

func systemImages(t testing.TB) []Image {
	return []Image{
		ImageOf(t, Pause, runtimeRoot+"/bin/busybox", ImageConfig{User: "65535", Entrypoint: []string{"/bin/sleep", "inf"}}),
		ImageOf(t, "coredns:local", Bin+"/coredns", ImageConfig{Entrypoint: []string{"/bin/coredns"}}),
	}
}

// linkImages puts the images where the first machine to boot imports them.
func (c *Cluster) linkImages(images []Image) {
	dir := filepath.Join(c.dir, "images", "archives")
	must(c.t, os.MkdirAll(dir, 0o755))
	for i, image := range images {
		must(c.t, os.Symlink(string(image), filepath.Join(dir, strconv.Itoa(i))))
	}
}

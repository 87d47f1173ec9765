package kubelet

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// Image is one program, with the settings of a Dockerfile's last stage.
type Image struct {
	binary          string // on this machine
	user, group     int64
	env             map[string]string
	entrypoint, cmd []string
}

// NewImage returns an image that has binary as its entry point. The Dockerfile is read, but not built.
func NewImage(t testing.TB, binary, dockerfile string) *Image {
	t.Helper()
	text, err := os.ReadFile(dockerfile)
	must(t, err)
	image := &Image{binary: binary, env: map[string]string{}}
	_, stage, _ := strings.Cut(string(text), "\nFROM scratch\n")
	for line := range strings.Lines(stage) {
		switch instruction, rest, _ := strings.Cut(line, " "); instruction {
		case "USER":
			_, err = fmt.Sscanf(rest, "%d:%d", &image.user, &image.group)
		case "ENV":
			for _, variable := range strings.Fields(rest) {
				name, value, _ := strings.Cut(variable, "=")
				image.env[name] = value
			}
		case "ENTRYPOINT":
			err = json.Unmarshal([]byte(rest), &image.entrypoint)
		case "CMD":
			err = json.Unmarshal([]byte(rest), &image.cmd)
		}
		must(t, err)
	}
	if len(image.entrypoint) == 0 {
		t.Fatalf("%s has no ENTRYPOINT after FROM scratch", dockerfile)
	}
	return image
}

// Image writes Warren's OCI image as an archive that `docker load` and `podman load` read. It
// needs no Docker, but apt-get and dpkg-deb for the base layer. It is a module of its own, so that
// Warren does not depend on its libraries.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// nodeUID is the node's UID. It matches RabbitMQ's image, so that volumes can be reused.
const nodeUID = 999

func main() {
	log.SetFlags(0)
	binary := flag.String("binary", "", "the program")
	ownVolumePath := flag.String("own-volume", "", "the program of cmd/own-volume")
	arch := flag.String("arch", "amd64", "what it runs on")
	version := flag.String("version", "dev", "its version")
	outputPath := flag.String("to", "warren.tar", "the archive")
	flag.Parse()
	if err := writeImage(*binary, *ownVolumePath, *arch, *version, *outputPath); err != nil {
		log.Fatal(err)
	}
}

func writeImage(binary, ownVolumePath, arch, version, outputPath string) error {
	program, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	ownVolume, err := os.ReadFile(ownVolumePath)
	if err != nil {
		return fmt.Errorf("-own-volume: %w", err)
	}
	created := time.Unix(0, 0).UTC()
	if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		created = time.Unix(s, 0).UTC()
	}
	debian, err := debianFiles(arch)
	if err != nil {
		return err
	}
	// The base layer has no timestamp, so that releases share it until Debian updates a package.
	image, err := withLayer(empty.Image, append(debian, baseFiles()...), time.Unix(0, 0).UTC())
	if err != nil {
		return err
	}
	if image, err = withLayer(image, warrenFiles(program, ownVolume, version), created); err != nil {
		return err
	}
	image, err = mutate.ConfigFile(image, imageConfig(image, arch, version, created))
	if err != nil {
		return err
	}
	tags := map[name.Tag]v1.Image{}
	for _, v := range []string{version, "latest"} { // deploy/compose.yaml uses the tag "latest"
		tag, err := name.NewTag("warren:" + v)
		if err != nil {
			return err
		}
		tags[tag] = image
	}
	return tarball.MultiWriteToFile(outputPath, tags)
}

func withLayer(image v1.Image, files []file, created time.Time) (v1.Image, error) {
	b, err := buildLayerTar(files, created)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), nil })
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, layer)
}

// imageConfig returns the runtime configuration, which has the variables and directory of RabbitMQ's image.
func imageConfig(image v1.Image, arch, version string, created time.Time) *v1.ConfigFile {
	c, err := image.ConfigFile()
	if err != nil {
		log.Fatal(err)
	}
	c = c.DeepCopy()
	c.OS, c.Architecture, c.Created = "linux", arch, v1.Time{Time: created}
	c.Config = v1.Config{
		User: strconv.Itoa(nodeUID), WorkingDir: "/var/lib/warren",
		Entrypoint: []string{"/usr/local/bin/docker-entrypoint.sh"}, Cmd: []string{"rabbitmq-server"},
		Env: []string{
			"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/var/lib/warren",
			"WARREN_CONFIG=/etc/rabbitmq/rabbitmq.conf", "WARREN_LOG_DIR=/var/log/rabbitmq",
		},
		// Declaring /var/lib/rabbitmq too would hide whether the operator has mounted it: see cmd/warren/container.
		Volumes:      map[string]struct{}{"/var/lib/warren": {}},
		ExposedPorts: map[string]struct{}{"5672/tcp": {}, "15672/tcp": {}, "15692/tcp": {}, "25672/tcp": {}, "25672/udp": {}},
		Labels:       map[string]string{"org.opencontainers.image.title": "Warren", "org.opencontainers.image.version": version},
		StopSignal:   "SIGTERM",
		Healthcheck: &v1.HealthConfig{
			Test: []string{"CMD", "/usr/bin/warren", "ctl", "ping"}, Interval: 10 * time.Second, Timeout: 10 * time.Second, StartPeriod: 2 * time.Minute, Retries: 3,
		},
	}
	return c
}

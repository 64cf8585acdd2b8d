// Image writes Warren's two OCI images as archives that `docker load` and `podman load` read: a minimal one, and
// one on a Debian system. It needs neither Docker nor root, but apt-get and dpkg-deb for the base layers. It is a
// module of its own, so that Warren does not depend on its libraries.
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

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// nodeUID is the node's UID. It matches RabbitMQ's image, so that volumes can be reused.
const nodeUID = 999

// options holds the flags.
type options struct {
	binary, ownVolume       string
	notices                 string
	arch, version           string
	minimalPath, debianPath string
}

// variant is the content of one image.
type variant struct {
	base, top []file // the two layers
	config    v1.Config
	tags      []string
}

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.binary, "binary", "", "the program")
	flag.StringVar(&o.ownVolume, "own-volume", "", "the program of cmd/own-volume")
	flag.StringVar(&o.notices, "notices", "", "the output of deploy/notices for both programs")
	flag.StringVar(&o.arch, "arch", "amd64", "what it runs on")
	flag.StringVar(&o.version, "version", "dev", "its version")
	flag.StringVar(&o.minimalPath, "to", "warren.tar", "the archive of the minimal image")
	flag.StringVar(&o.debianPath, "debian-to", "", "the archive of the Debian image, if it is wanted")
	flag.Parse()
	if err := writeImages(o); err != nil {
		log.Fatal(err)
	}
}

func writeImages(o options) error {
	program, err := os.ReadFile(o.binary)
	if err != nil {
		return err
	}
	ownVolume, err := os.ReadFile(o.ownVolume)
	if err != nil {
		return fmt.Errorf("-own-volume: %w", err)
	}
	notices, err := os.ReadFile(o.notices)
	if err != nil {
		return fmt.Errorf("-notices: %w", err)
	}
	dir, err := os.MkdirTemp("", "warren-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := prepareApt(dir, o.arch); err != nil {
		return err
	}
	selected, err := debianFiles(dir)
	if err != nil {
		return err
	}
	minimal := variant{
		base:   append(selected, baseFiles()...),
		top:    warrenFiles(program, ownVolume, notices, o.version),
		config: runtimeConfig(o.version),
		tags:   []string{o.version, "latest"}, // deploy/compose.yaml uses the tag "latest"
	}
	if err := minimal.write(o.minimalPath, o.arch); err != nil || o.debianPath == "" {
		return err
	}
	debian, err := debianVariant(minimal, dir, o.version)
	if err != nil {
		return err
	}
	return debian.write(o.debianPath, o.arch)
}

func (v variant) write(path, arch string) error {
	created := time.Unix(0, 0).UTC()
	if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		created = time.Unix(s, 0).UTC()
	}
	// The base layer has no timestamp, so that releases share it until Debian updates a package.
	image, err := withLayer(empty.Image, v.base, time.Unix(0, 0).UTC())
	if err != nil {
		return err
	}
	image, err = withLayer(image, v.top, created)
	if err != nil {
		return err
	}
	c, err := image.ConfigFile()
	if err != nil {
		return err
	}
	c = c.DeepCopy()
	c.OS, c.Architecture, c.Created, c.Config = "linux", arch, v1.Time{Time: created}, v.config
	image, err = mutate.ConfigFile(image, c)
	if err != nil {
		return err
	}
	return writeArchive(path, image, v.tags)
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

// runtimeConfig returns the runtime configuration of the minimal image.
func runtimeConfig(version string) v1.Config {
	return v1.Config{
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
}

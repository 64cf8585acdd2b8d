package up

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"warren/test/harness"
)

// The Helm chart, and the manifest rendered from it with the default values.
const (
	chart    = "../../../deploy/helm/warren"
	manifest = "../../../deploy/kubernetes/warren.yaml"
)

// object holds the parts of a manifest object that are needed to run a pod.
type object struct {
	Kind       string
	StringData map[string]string `yaml:"stringData"` // of the configuration's secret
	Spec       struct {
		Template struct {
			Spec struct{ Containers []container }
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			SecretKeyRef struct{ Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name          string
		ContainerPort int `yaml:"containerPort"`
	}
	StartupProbe   probe `yaml:"startupProbe"`
	LivenessProbe  probe `yaml:"livenessProbe"`
	ReadinessProbe probe `yaml:"readinessProbe"`
	Lifecycle      struct {
		PreStop struct{ Exec struct{ Command []string } } `yaml:"preStop"`
	}
}

type probe struct {
	HTTPGet        struct{ Path, Port string } `yaml:"httpGet"`
	TimeoutSeconds int                         `yaml:"timeoutSeconds"`
}

// kubelet runs the manifest's pods as local processes, each on its own loopback address.
type kubelet struct {
	container
	configuration map[string]string
	secret        map[string]string
	host          string      // this machine's name
	ports         map[int]int // local port by container port
	dir           string
}

func newKubelet(t *testing.T) *kubelet {
	t.Helper()
	f, err := os.Open(manifest)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	base := harness.BasePort(t, 2)
	k := &kubelet{
		dir: t.TempDir(), ports: map[int]int{5672: base, 15692: base + 1, 15672: base + 10000, 25672: base + 20000},
		secret: map[string]string{"username": "admin", "password": "secret", "cluster-secret": "0123456789abcdef"},
	}
	if k.host, err = os.Hostname(); err != nil || strings.Contains(k.host, ".") {
		t.Skipf("the test needs a host name without dots, got %q (%v)", k.host, err)
	}
	for in := yaml.NewDecoder(f); ; {
		var o object
		if err := in.Decode(&o); errors.Is(err, io.EOF) {
			return k
		} else if err != nil {
			t.Fatal(err)
		}
		switch o.Kind {
		case "StatefulSet":
			k.container = o.Spec.Template.Spec.Containers[0]
		case "Secret":
			k.configuration = o.StringData
		}
	}
}

type pod struct {
	*kubelet
	t   *testing.T
	ip  string
	env []string
	cmd *exec.Cmd
}

func (k *kubelet) newPod(t *testing.T, i int) *pod {
	t.Helper()
	p := &pod{kubelet: k, t: t, ip: fmt.Sprintf("127.0.0.%d", i+1)}
	name := fmt.Sprintf("warren-%d", i)
	data, configuration := filepath.Join(k.dir, name), filepath.Join(k.dir, name+"-configuration")
	for _, dir := range []string{filepath.Join(data, "lost+found"), configuration} { // a real volume contains lost+found
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for file, text := range k.configuration {
		if err := os.WriteFile(filepath.Join(configuration, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.env = append(os.Environ(), "WARREN_DATA_DIR="+data) // set by the image
	for _, e := range k.Env {
		value := strings.Replace(e.Value, "/etc/warren", configuration, 1)
		p.env = append(p.env, e.Name+"="+value+k.secret[e.ValueFrom.SecretKeyRef.Key])
	}
	// Without DNS, the service resolves to the first pod's address only.
	p.env = append(p.env, "RABBITMQ_NODENAME=warren@"+k.host+".127.0.0.1", "WARREN_NAME="+name,
		"WARREN_AMQP_LISTEN="+p.address(5672), "WARREN_HTTP_LISTEN="+p.address(15672),
		"WARREN_METRICS_LISTEN="+p.address(15692), "WARREN_CLUSTER_LISTEN="+p.address(25672))
	return p
}

func (p *pod) address(port int) string { return fmt.Sprintf("%s:%d", p.ip, p.ports[port]) }

func (p *pod) start() {
	p.t.Helper()
	var log syncBuffer
	p.cmd = exec.Command(harness.Binary(p.t), p.Args...)
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = p.env, &log, &log
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() {
		p.kill()
		if p.t.Failed() {
			p.t.Logf("%s:\n%s", p.ip, &log)
		}
	})
}

func (p *pod) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

func (p *pod) signal(s os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// passesProbe runs a probe as the kubelet would, and reports whether it succeeded.
func (p *pod) passesProbe(probe probe) bool {
	p.t.Helper()
	for _, port := range p.Ports {
		if port.Name != probe.HTTPGet.Port {
			continue
		}
		client := http.Client{Timeout: time.Duration(probe.TimeoutSeconds) * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Get("http://" + p.address(port.ContainerPort) + probe.HTTPGet.Path)
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode < 400
	}
	p.t.Fatalf("no port is called %q", probe.HTTPGet.Port)
	return false
}

func (p *pod) awaitProbe(probe probe) {
	p.t.Helper()
	harness.Await(p.t, p.ip+" passes "+probe.HTTPGet.Path, func() bool { return p.passesProbe(probe) }, nil)
}

func (p *pod) preStop(ctx context.Context, extraArgs ...string) error {
	c := exec.CommandContext(ctx, harness.Binary(p.t), append(p.Lifecycle.PreStop.Exec.Command[1:], extraArgs...)...)
	c.Env = p.env
	out, err := c.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func TestManifestMatchesChart(t *testing.T) {
	var files []string
	err := filepath.WalkDir(chart, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(files)
	sum := sha256.New()
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		sum.Write(b)
	}
	rendered, err := os.ReadFile(manifest)
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("# Chart: %x\n", sum.Sum(nil)); !strings.Contains(string(rendered), want) {
		t.Errorf("%s is out of date: run make chart", manifest)
	}
}

func TestPodProbesAndPreStopHook(t *testing.T) {
	k := newKubelet(t)
	pods := []*pod{k.newPod(t, 0), k.newPod(t, 1), k.newPod(t, 2)}

	pods[0].start()
	pods[0].awaitProbe(k.StartupProbe)
	pods[0].awaitProbe(k.LivenessProbe)
	if pods[0].passesProbe(k.ReadinessProbe) {
		t.Error("a pod waiting for its peers must fail the readiness probe")
	}
	if err := pods[0].preStop(t.Context()); err != nil {
		t.Errorf("preStop of a pod that waits for the others: %v", err)
	}
	for _, p := range pods[1:] {
		p.start()
	}
	for _, p := range pods {
		p.awaitProbe(k.ReadinessProbe)
	}

	pods[2].signal(syscall.SIGSTOP)
	harness.AwaitStopped(t, pods[2].cmd.Process.Pid)
	if pods[2].passesProbe(k.LivenessProbe) {
		t.Error("a hung pod must fail the liveness probe")
	}
	pods[2].kill()
	harness.Await(t, "preStop blocks for a pod that the majority needs", func() bool {
		return pods[1].preStop(t.Context(), "--timeout", "1") != nil
	}, nil)
	preStopErr := make(chan error)
	go func() { preStopErr <- pods[1].preStop(t.Context()) }()
	pods[2].start()
	if err := <-preStopErr; err != nil {
		t.Errorf("preStop with all pods running: %v", err)
	}

	// Simulate an upgrade that increases the replica count.
	conf := k.configuration["10-kubernetes.conf"]
	k.configuration["10-kubernetes.conf"] = strings.Replace(conf, "size_hint = 3", "size_hint = 5", 1)
	added := k.newPod(t, 3)
	added.start()
	added.awaitProbe(k.ReadinessProbe)
	sizeCheckURL := added.address(15672) + "/api/health/checks/reached-target-cluster-size/4"
	harness.Await(t, "the fourth pod has joined the cluster", func() bool {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+sizeCheckURL, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth(k.secret["username"], k.secret["password"])
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}, nil)
}

package palisadelock

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	typed "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

// kubeconfig returns the path of a new kubeconfig for the API server at this URL.
func kubeconfig(t *testing.T, url string) string {
	const text = `
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: %q, insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: test}}]
`
	path := filepath.Join(t.TempDir(), "config")
	check(t, os.WriteFile(path, fmt.Appendf(nil, text, url), 0o600))
	return path
}

// until fails shortly before the tests' time limit, so that the servers' logs are printed.
func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for ; !condition(); time.Sleep(250 * time.Millisecond) {
		if deadline, has := t.Deadline(); has && time.Until(deadline) < time.Minute {
			t.Fatal("still waiting until", what)
		}
	}
}

// startKubernetes runs a control plane that rolls out Deployments. It returns a client, and kubectl's environment.
func startKubernetes(t *testing.T) (typed.CoreV1Interface, []string) {
	need(t, "etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "openssl")
	// On a loopback address of their own, the ports are not taken by other tests before the servers listen.
	folder, host := t.TempDir(), fmt.Sprintf("127.1.%d.%d", rand.N(256), 1+rand.N(254))
	values := map[string]string{"DIR": folder, "HOST": host}
	func() {
		for _, name := range []string{"API", "ETCD", "PEER"} {
			listener, err := net.Listen("tcp", host+":0")
			check(t, err)
			defer listener.Close()
			values[name] = fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
		}
	}()
	expand := func(text string) string { return os.Expand(text, func(name string) string { return values[name] }) }
	serve := func(program, options string) { spawn(t, nil, program, strings.Fields(expand(options))...) }
	path := kubeconfig(t, expand("https://$HOST:$API"))
	check(t, os.WriteFile(expand("$DIR/tokens"), []byte("test,admin,1,system:masters\n"), 0o600))
	execute(t, nil, "openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", expand("$DIR/key"))

	serve("etcd", `--data-dir $DIR/etcd --unsafe-no-fsync --listen-peer-urls http://$HOST:$PEER
		--initial-advertise-peer-urls http://$HOST:$PEER --initial-cluster default=http://$HOST:$PEER
		--listen-client-urls http://$HOST:$ETCD --advertise-client-urls http://$HOST:$ETCD`)
	serve("kube-apiserver", `--etcd-servers http://$HOST:$ETCD --bind-address $HOST --secure-port $API
		--advertise-address $HOST --endpoint-reconciler-type none --service-cluster-ip-range 10.0.1.0/24
		--cert-dir $DIR --token-auth-file $DIR/tokens --disable-admission-plugins ServiceAccount
		--service-account-issuer test --service-account-key-file $DIR/key --service-account-signing-key-file $DIR/key`)
	config, err := clientcmd.BuildConfigFromFlags("", path)
	check(t, err)
	config.QPS = 100
	api := typed.NewForConfigOrDie(config)
	until(t, "the API server is ready", func() bool {
		_, err := api.Namespaces().Get(background, "default", meta.GetOptions{})
		return err == nil && api.RESTClient().Get().AbsPath("/readyz").Do(background).Error() == nil
	})
	serve("kube-controller-manager", `--controllers deployment,replicaset --secure-port 0
		--leader-elect=false --kubeconfig `+path)
	return api, []string{"KUBECONFIG=" + path, expand("KUBECACHEDIR=$DIR/cache")}
}

// A kubelet runs each pod as a process.
type kubelet struct {
	pods       typed.PodInterface
	images     map[string]string // The program of each image.
	env        []string
	containers map[string]*container // By pod.
}

type container struct {
	*exec.Cmd
	exited     chan struct{}
	isStopping bool
}

func startKubelet(t *testing.T, pods typed.PodInterface, images map[string]string, env []string) {
	k, stop := kubelet{pods, images, env, map[string]*container{}}, make(chan struct{})
	go func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(250 * time.Millisecond):
			}
			if list, err := pods.List(background, meta.ListOptions{}); err == nil {
				for _, pod := range list.Items {
					if err := k.sync(&pod); err != nil {
						t.Log("the kubelet will retry:", err)
					}
				}
			}
		}
	}()
	t.Cleanup(func() {
		stop <- struct{}{}
		for _, c := range k.containers {
			_ = c.Process.Kill()
			<-c.exited
		}
	})
}

func (k kubelet) sync(pod *core.Pod) (err error) {
	c, isDeleted := k.containers[pod.Name], pod.DeletionTimestamp != nil
	if c != nil {
		select {
		case <-c.exited:
			c = nil
		default:
		}
	}
	switch {
	case c == nil && isDeleted:
		err = k.pods.Delete(background, pod.Name, *meta.NewDeleteOptions(0))
	case c == nil:
		err = k.run(pod)
	case isDeleted && !c.isStopping:
		c.isStopping, err = true, c.Process.Signal(syscall.SIGTERM)
	case pod.Status.Phase != core.PodRunning:
		ready := core.PodCondition{Type: core.PodReady, Status: core.ConditionTrue, LastTransitionTime: meta.Now()}
		pod.Status.Phase, pod.Status.Conditions = core.PodRunning, []core.PodCondition{ready}
		_, err = k.pods.UpdateStatus(background, pod, meta.UpdateOptions{})
	}
	return err
}

func (k kubelet) run(pod *core.Pod) error {
	spec := pod.Spec.Containers[0]
	c := &container{Cmd: exec.Command(k.images[spec.Image]), exited: make(chan struct{})}
	c.Env, c.Stderr = append([]string{"POD=" + pod.Name}, k.env...), os.Stderr
	for _, variable := range spec.Env {
		c.Env = append(c.Env, variable.Name+"="+variable.Value)
	}
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := c.Start(); err != nil {
		return err
	}
	k.containers[pod.Name] = c
	go func() {
		_ = c.Wait()
		close(c.exited)
	}()
	return nil
}

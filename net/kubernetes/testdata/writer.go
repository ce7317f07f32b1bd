package main

import (
	"context"
	"os"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	typed "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

// work keeps writing the pod's name to a ConfigMap. A file lock detects a second leader, however brief the overlap is.
func work(ctx context.Context, _ any) error {
	witness, err := os.OpenFile(os.Getenv("WITNESS"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer witness.Close()
	if syscall.Flock(int(witness.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		// The pod keeps running, so that the rollout ends and the test can report this.
		if _, err := witness.WriteString(os.Getenv("POD") + " is a second leader\n"); err != nil {
			return err
		}
	}
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		return err
	}
	maps := typed.NewForConfigOrDie(config).ConfigMaps("default")
	state := &core.ConfigMap{ObjectMeta: meta.ObjectMeta{Name: "state"}}
	// The last writes come after the signal to stop, as those of a slow reconciler do. The client limits their rate.
	for last := 10; last > 0 && err == nil; {
		if ctx.Err() != nil {
			last--
		}
		state.Data = map[string]string{"writer": os.Getenv("POD"), "at": time.Now().String()}
		_, err = maps.Update(context.Background(), state, meta.UpdateOptions{})
	}
	return err
}

// The controller before the switch-over, which knows nothing of Palisade.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	lease, err := resourcelock.NewFromKubeconfig(resourcelock.LeasesResourceLock, "default", "operator",
		resourcelock.ResourceLockConfig{Identity: os.Getenv("POD")}, config, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	// The Lease is left to expire, as by default in controller-runtime.
	leaderelection.RunOrDie(context.Background(), leaderelection.LeaderElectionConfig{
		Lock: lease, LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 2 * time.Second,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				ctx, _ = signal.NotifyContext(ctx, syscall.SIGTERM)
				log.Fatal("stopped: ", work(ctx, nil))
			},
			OnStoppedLeading: func() {},
		},
	})
}

// Package ctrl stands in for controller-runtime, which Debian does not package. It runs client-go's real elector, and
// stops in the same order as a real manager. Its grace period has no limit, so a program that waits for it hangs.
package ctrl

import (
	"context"
	"errors"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

type Options struct {
	LeaderElection, LeaderElectionReleaseOnCancel bool
	LeaderElectionResourceLockInterface           resourcelock.Interface
}

type runnable interface{ Start(context.Context) error }

type Manager struct {
	options Options
	work    runnable
}

func SetLogger(any) {}

func GetConfigOrDie() *rest.Config { return nil }

func SetupSignalHandler() context.Context {
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	return ctx
}

func NewManager(_ *rest.Config, options Options) (*Manager, error) {
	if !options.LeaderElection {
		return nil, errors.New("every replica would lead")
	}
	return &Manager{options: options}, nil
}

func (m *Manager) Add(work runnable) error {
	m.work = work
	return nil
}

func (m *Manager) Start(ctx context.Context) (err error) {
	var working sync.Mutex
	failed, stopped := make(chan error, 1), make(chan struct{})
	electing, stop := context.WithCancel(context.Background())
	defer stop()
	go leaderelection.RunOrDie(electing, leaderelection.LeaderElectionConfig{
		Lock: m.options.LeaderElectionResourceLockInterface, ReleaseOnCancel: m.options.LeaderElectionReleaseOnCancel,
		LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 2 * time.Second,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) {
				working.Lock()
				defer working.Unlock()
				if err := m.work.Start(ctx); err != nil {
					failed <- err
				}
			},
			OnStoppedLeading: func() { close(stopped) },
		},
	})
	select {
	case <-stopped:
		return errors.New("leader election lost")
	case err = <-failed:
	case <-ctx.Done():
	}
	working.Lock()
	stop()
	<-stopped
	return err
}

// Package newest is a user's project with the newest supported client-go and controller-runtime.
package newest

// These imports keep the requirements in go.mod.
import (
	_ "k8s.io/client-go/tools/leaderelection"
	_ "palisade.invalid/palisadelock"
	_ "sigs.k8s.io/controller-runtime"
)

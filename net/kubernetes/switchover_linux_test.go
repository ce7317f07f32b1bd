package palisadelock

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestTheManualsSwitchOverAndBackNeverHasTwoLeaders(t *testing.T) {
	testSwitchOver(t, withElector)
}

func TestTheManualsSwitchOverAndBackNeverHasTwoLeadingManagers(t *testing.T) {
	testSwitchOver(t, withManager)
}

func testSwitchOver(t *testing.T, programHeading string) {
	const heading = "Switch over from a Lease"
	cluster := start(t)
	api, env := startKubernetes(t)
	writer, witness := read(t, "testdata/writer.go"), filepath.Join(t.TempDir(), "witness")
	check(t, os.WriteFile(witness, nil, 0o600))
	controller := strings.NewReplacer(
		"Lock: lock", "Lock: withLease(lock)",
		"LockInterface: lock", "LockInterface: withLease(lock)",
		"os.Hostname()", `os.Getenv("POD"), error(nil)`, // The pods share a host.
	).Replace(manualProgram(t, programHeading))
	images := map[string]string{
		"operator:lease":    build(t, writer, read(t, "testdata/leaseonly.go")),
		"operator:palisade": build(t, writer, controller, snippets(t, heading, "go")[0]),
	}
	t.Parallel()
	env = append(env, "WITNESS="+witness)
	startKubelet(t, api.Pods("default"), images, env)
	env = slices.Concat(env, []string{"PALISADE_URL=" + cluster.URL})

	blocks := snippets(t, heading, "sh")
	steps := append([]string{"kubectl create --validate=false -f testdata/operator.yaml && settle"}, blocks[1:]...)
	for i, usesPalisade := range []bool{false, true, true, true, false} {
		execute(t, env, "sh", "-ec", blocks[0]+steps[i])
		pods, err := api.Pods("default").List(background, meta.ListOptions{})
		if check(t, err); len(pods.Items) != 2 {
			t.Fatal(len(pods.Items), "pods are left after", steps[i])
		}
		until(t, "a new pod writes after "+steps[i], func() bool {
			state, err := api.ConfigMaps("default").Get(background, "state", meta.GetOptions{})
			check(t, err)
			leader, _ := cluster.Client.Leader(background, key)
			pod := state.Data["writer"]
			return (pod == pods.Items[0].Name || pod == pods.Items[1].Name) && (leader.Value == pod) == usesPalisade
		})
		if overlaps := read(t, witness); overlaps != "" {
			t.Fatal(overlaps, "during", steps[i])
		}
	}

	spawn(t, append(env, "POD=skipper"), images["operator:palisade"])
	until(t, "the witness detects a replica that skips a step", func() bool { return read(t, witness) != "" })
}

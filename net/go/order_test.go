package palisade

import "testing"

func TestReadersAndWritersAreNeverSentTogether(t *testing.T) {
	qs := localQueues{byKey: map[string]*localQueue{}}
	turns := []*turn{{isShared: true}, {}, {isShared: true}, {}}
	for _, each := range turns {
		qs.join(each, "k", true)
	}
	for i, each := range turns {
		equal(t, each.stage, waiting)
		for _, later := range turns[i+1:] {
			equal(t, later.stage, inQueue)
		}
		qs.hold(each, Holder{})
	}
}

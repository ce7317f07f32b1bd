package palisade

import "testing"

func TestReadersAndWritersAreNeverSentTogether(t *testing.T) {
	ls := lines{byKey: map[string]*line{}}
	turns := []*turn{{isShared: true}, {}, {isShared: true}, {}}
	for _, each := range turns {
		ls.join(each, "k", true)
	}
	for i, each := range turns {
		equal(t, each.stage, waiting)
		for _, later := range turns[i+1:] {
			equal(t, later.stage, inLine)
		}
		ls.hold(each, Holder{})
	}
}

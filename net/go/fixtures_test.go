package palisade

import (
	"context"
	"errors"
	"testing"
)

func TestNoCallReachesTheRealClusterWhileAFixtureRuns(t *testing.T) {
	production, fixture, own := newMock(t), newMock(t), newMock(t)
	written := respond(200, `{"revision":"1"}`)
	production.will(writePath, written, written, written)
	clear(fixturesAt)
	early := connect(t, Config{URL: production.URL})
	held, entry := lock(t, early, "held"), register(t, early, "entry", "1")
	countFixture(fixture.URL, 1)
	isRunning := true
	defer func() {
		if isRunning {
			countFixture(fixture.URL, -1)
		}
	}()
	t.Setenv("PALISADE_URL", production.URL)
	ofFixture := lock(t, connect(t, Config{URL: fixture.URL}), "k")
	unwanted := errors.New("the work has run")
	for _, c := range []*Client{
		early,
		connect(t, Config{}),
		connect(t, Config{URL: production.URL + "/", IgnoreEnvironment: true}),
		connect(t, Config{URL: fixture.URL + "," + production.URL}),
	} {
		run := func(context.Context, *Run) error { return unwanted }
		for _, err := range []error{
			errorOf(c.Lock(background, "k", fenced)),
			errorOf(c.TryLockAll(background, LockSet{Advisory: []string{"k"}})),
			errorOf(c.Campaign(background, "k", "")),
			errorOf(c.Once(background, Job{Key: "k", Slot: "day"}, run)),
			errorOf(c.Once(background, Job{Key: "k", Schedule: "@daily", Zone: "UTC"}, run)),
			errorOf(c.Register(background, "k", "")),
			errorOf(c.Set(background, "k", "")),
			errorOf(c.Set(background, "k", "", IfHeld(Fence("k@1/1")))),
			errorOf(c.Set(background, "k", "", IfHeld(ofFixture))),
			errorOf(c.Get(background, "k")),
			firstError(c.List(background, "k")),
			firstError(c.Watch(background, Selector{})),
			firstError(c.Follow(background, "k")),
			firstError(c.Observe(background, "k")),
			c.Lead(background, Candidate{Key: "k", OnElected: func(context.Context, *Leadership) error { return unwanted }}),
			c.Share(background, Member{
				Key: "k", Of: 1, Advisory: true, Work: func(context.Context, *Lock) error { return unwanted },
			}),
		} {
			says(t, err, "a test cluster is running")
		}
	}
	equal(t, len(production.got(openPath))+len(production.got(acquirePath)), 2)
	check(t, errorOf(held.Set(background, "k", "v")))
	check(t, errors.Join(held.SetNote(background, "n"), held.Unlock(background), entry.Set(background, "2")))

	lock(t, connect(t, Config{URL: own.URL}), "k")
	t.Setenv("PALISADE_URL", fixture.URL)
	lock(t, connect(t, Config{}), "k")
	defer func(urls string) { urlsAtStart = urls }(urlsAtStart)
	urlsAtStart = production.URL
	says(t, errorOf(connect(t, Config{URL: production.URL}).Get(background, "k")), "a test cluster is running")
	t.Setenv("PALISADE_URL", "")
	says(t, connect(t, Config{}).checkFixtures(), "a test cluster is running")

	isRunning = false
	countFixture(fixture.URL, -1)
	lock(t, early, "k")
}

package palisade

// A watch is a connection, so the other registrations of a client rely on renewals.
const watchersMax = 16

// watchForVacancy reports whenever the key is absent. Another instance can replace the key and exit before a renewal
// has told of that. If the watch is refused, only renewals are left.
func (r *Registration) watchForVacancy() {
	select {
	case r.client.watchers <- struct{}{}:
		defer func() { <-r.client.watchers }()
	case <-r.ctx.Done():
		return
	}
	isAbsent := false
	w := watch{selector: Selector{Key: r.Key}, listsAt: Linearizable} // A stale listing could lack the first put.
	w.yield = func(event Event, _ error) bool {
		if event.Kind == Listing {
			isAbsent = true
		} else if event.Space == "ephemeral" || event.Space == "lasting" {
			isAbsent = event.What == "deleted" || event.What == "vanished"
		}
		// After an outage, the deletion can arrive together with the put that has followed it.
		if isAbsent && !w.isListing && !event.hasNext {
			isAbsent = false
			nudge(r.vacated)
		}
		return true
	}
	_ = w.run(r.ctx, r.client.proxies)
}

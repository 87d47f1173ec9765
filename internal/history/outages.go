package history

import (
	"slices"
	"sort"
)

// Outage is an interval in which the cluster may have had no leader.
type Outage struct{ From, To int64 }

// Outages are disjoint and in order.
type Outages []Outage

// FindOutages returns the intervals of over 100 ms in which no request to the cluster succeeded.
func FindOutages(records []Record) (all Outages) {
	var successes []int64
	var last int64
	for i := range records {
		if r := &records[i]; r.Op.IsRequest() && r.Op != OpWrite {
			last = max(last, r.Return)
			if r.Outcome == OK {
				successes = append(successes, r.Return)
			}
		}
	}
	// Treat the end of the history as a success, so that an outage that lasts until then is found too.
	successes = append(successes, last)
	slices.Sort(successes)
	for i := 1; i < len(successes); i++ {
		if from, to := successes[i-1], successes[i]; to-from > nanos(100) {
			all = append(all, Outage{from, to})
		}
	}
	return all
}

// During returns the total and the longest duration of the outages that overlap an interval.
func (o Outages) During(from, to int64) (total, longest int64) {
	for _, one := range o.overlapping(from, to) {
		total, longest = total+one.To-one.From, max(longest, one.To-one.From)
	}
	return total, longest
}

func (o Outages) overlapping(from, to int64) Outages {
	o = o[sort.Search(len(o), func(i int) bool { return o[i].To > from }):]
	return o[:sort.Search(len(o), func(i int) bool { return o[i].From >= to })]
}

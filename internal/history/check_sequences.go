package history

import "sort"

// checkSequences checks I8: ranges are disjoint and increase in real time, and a retry gets the same range.
func checkSequences(records []Record, f *findings) {
	sequences := map[string][]span{}
	keyed := map[string]*Record{}
	// asked has, by idempotency key, when the first attempt began. That attempt may have allocated the values even if
	// its response was lost.
	asked := map[string]int64{}
	for i := range records {
		if r := &records[i]; r.Op == OpNext && r.Key != "" && r.Outcome != Refused {
			if at, found := asked[r.Key]; !found || r.Invoke < at {
				asked[r.Key] = r.Invoke
			}
		}
	}
	for i := range records {
		r := &records[i]
		if r.Op != OpNext || r.Outcome != OK {
			continue
		}
		if r.First < 1 || int64(r.Last-r.First)+1 != r.Count {
			f.add("I8", evidence{r}, "requested %d values of %q, got %d to %d", r.Count, r.Name, r.First, r.Last)
			continue
		}
		invoke := r.Invoke
		if r.Key != "" {
			if earlier := keyed[r.Key]; earlier != nil {
				if earlier.First != r.First || earlier.Last != r.Last {
					f.add("I6", evidence{earlier, r}, "one idempotency key got two ranges")
				}
				continue
			}
			keyed[r.Key], invoke = r, asked[r.Key]
		}
		sequences[r.Name] = append(sequences[r.Name], span{invoke, r.Return, int64(r.First), int64(r.Last), r})
	}
	for name, spans := range sequences {
		checkIncreasing(spans, func(earlier, later span) {
			f.add("I8", evidence{earlier.record, later.record},
				"%q issued %d to %d before %d to %d", name, earlier.first, earlier.last, later.first, later.last)
		})
		sort.Slice(spans, func(i, j int) bool { return spans[i].first < spans[j].first })
		for i := 1; i < len(spans); i++ {
			if before := spans[i-1]; before.last >= spans[i].first {
				f.add("I8", evidence{before.record, spans[i].record}, "%q issued a value twice: %d to %d, and %d to %d",
					name, before.first, before.last, spans[i].first, spans[i].last)
				// Keep the range that ends later, to compare it with the next range.
				if before.last > spans[i].last {
					spans[i] = before
				}
			}
		}
	}
}

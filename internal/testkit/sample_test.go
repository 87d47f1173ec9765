package testkit

import (
	"fmt"
	"slices"
	"testing"
)

func TestSamplesRepeatWithTheirSeedAndTogetherCoverTheMatrix(t *testing.T) {
	matrix, seen := []int{1, 2, 3, 4, 5, 6, 7, 8, 9}, map[int]bool{}
	for seed := range 20 {
		t.Setenv("TEST_SAMPLE", fmt.Sprint(seed))
		got, again := Sample(t, 3, matrix), Sample(t, 3, matrix)
		if !slices.Equal(got, again) || !slices.IsSorted(got) || len(slices.Compact(got)) != 3 {
			t.Fatalf("seed %d chose %v and then %v, want the same three cases in order", seed, got, again)
		}
		for _, c := range got {
			seen[c] = true
		}
	}
	if len(seen) != len(matrix) {
		t.Errorf("twenty seeds chose only %v", seen)
	}
	t.Setenv("TEST_SAMPLE", "all")
	if got := Sample(t, 3, matrix); !slices.Equal(got, matrix) {
		t.Errorf("with all, Sample returned %v, want %v", got, matrix)
	}
}

package conform

import (
	"slices"
	"testing"
)

func TestCasesKeepTheirReleasedNumbers(t *testing.T) {
	got := []int{
		caseTokensRise, caseLevel, caseFirstToken, caseLargerToken, caseLateWrite, caseEqualToken,
		caseLateOnOtherPath, caseNoToken, caseRestart, caseSeal, caseOtherResource, caseDeletion,
		caseMarkOutlivesValue, caseOtherHolder, caseInvalidToken, caseComparison, caseSimilarName, caseQuotedName,
		caseOpenFirstWrite, caseOpenLaterWrite, caseLateDuringWrite, caseAbortedWrite, caseRace, caseLostUpdate,
		caseIndependence, caseColumns, caseInsert, caseMaintenance, caseEviction, casePruning, caseOperations,
		caseEndedLease,
	}
	want := []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 15, 16, 19, 20, 21, 23, 24, 25, 26, 27, 28, 30, 38, 56, 57, 58, 59, 60, 61, 62, 63}
	if !slices.Equal(got, want) {
		t.Errorf("the cases have the numbers %v, want %v", got, want)
	}
}

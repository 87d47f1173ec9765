package console

import (
	"os"
	"path/filepath"

	"github.com/highwater/highwater/internal/testkit"
)

// TestConsoleAnswersAnOperator runs these cases.

const backupJob = "highwater lock cron/backup --wait 1m --once "

func jobListsItsRuns(o *operator) {
	o.sh(backupJob + "2027-01-08 --holder failing -- false || true")
	o.visitResource("cron/backup")
	o.see("#history", "failing")
	o.see("#runs", "No run is recorded. Only a success of lock --once") // so other jobs may have succeeded
	o.checkAccessible("job without a success")

	// A host that has waited takes the lease before it finds the record.
	finish := filepath.Join(o.t.TempDir(), "finish")
	runner := testkit.Start(o.t, o.command(backupJob+"2027-01-08 --holder host-a -c 'until [ -e "+finish+" ]; do sleep 0.05; done'"))
	o.see("#lease", "holder host-a")
	skipper := testkit.Start(o.t, o.command(backupJob+"2027-01-08 --holder skipping -- false"))
	o.see("#queue", "1 skipping")
	o.check(os.WriteFile(finish, nil, 0o600))
	runner.Wait(o.t)
	skipper.Wait(o.t)
	o.see("#runs", "1 recorded run Run Succeeded on At Forgotten in Rerun 2027-01-08 host-a 20")
	o.miss("#runs", "No run is recorded")
	o.until(`$('#runs').offsetTop < $('#history').offsetTop`)
	o.until(`[...$('#history tbody').rows].map(({cells}) => cells[0].innerText + ': ' + cells[5].innerText).join() === %q`,
		"skipping: none recorded,host-a: 2027-01-08 succeeded,failing: none recorded")

	o.sh(backupJob + "2027-01-07 --holder host-b -- true")
	o.see("#runs tbody tr", "2027-01-07 host-b") // the newest, whatever its name
	o.checkAccessible("job")
	checkDarkPhone(o.browser)
}

func resourceComesBeforeItsRuns(o *operator) {
	o.sh("highwater acquire hourly --ttl 1h --holder worker")
	o.visitResource("hourly")
	o.see("#runs", "No run is recorded")
	o.see("#lease", "hourly state held holder worker")
	o.until(`$('#lease').offsetTop < $('#runs').offsetTop`)

	o.sh("for run in $(seq 40); do highwater acquire hourly/.done/$run --ttl 1h; done")
	o.see("#runs", "40 recorded runs")
	o.until(`[...$('#runs tbody').rows].map(({cells}) => cells[0].innerText).join() === '40,39,38,37,36'`)
	o.see("#runs .note", "Show 35 older runs")
	o.click("#runs .note a")
	o.until(`$('#runs tbody').rows.length === 40`)
	o.click("#revoke")
	o.click("#confirm")
	o.see("#notice", "Revoked")
	o.until(`const r = $('#notice').getBoundingClientRect();
		scrollY > 500 && $('#notice').contains(document.elementFromPoint(r.x + 20, r.y + r.height / 2))`)
	o.click("#runs tbody tr:last-child [data-label=Rerun] a")
	o.see("#lease", "The run 1 of hourly succeeded")
	o.see("#revoke", "Allow a rerun")
}

func recordAllowsARerun(o *operator) {
	const job = "highwater lock cron/report --once 2027-01-08 --wait 1m --holder host-a -- echo ran"
	o.sh(job)
	o.visit("tab=events&prefix=cron/report")
	o.see("#events", "granted (record of a finished run) cron/report/.done/2027-01-08")
	o.visit("tab=leases&prefix=cron/report")
	o.see("#leases", "finished run 2027-01-08 of cron/report")
	o.checkAccessible("list with a record")
	o.click("#leases [data-label=Token] a")
	o.see("#grant", "The run 2027-01-08 of cron/report succeeded on host-a at 20")
	o.click("#successors [data-label=Note] a")
	o.see("#runs", "2027-01-08 host-a")
	o.click("#runs th a")
	o.see("#lease", "The run 2027-01-08 of cron/report succeeded on host-a at 20")
	o.see("#lease", "It is forgotten in 2")
	o.miss("main", "highwater revoke")
	o.see("#revoke", "Allow a rerun")
	o.checkAccessible("record")

	o.click("#revoke")
	o.see("#dialog", "Allow a rerun of 2027-01-08 of cron/report?")
	o.see("#dialog", "the next host that starts this run repeats the job.")
	o.miss("#dialog", "keeps running")
	o.see("#confirm", "Allow a rerun")
	o.checkAccessible("rerun dialog")
	o.click("#confirm")
	o.see("#notice", "Removed the record of the run 2027-01-08 of cron/report")
	o.see("#lease", "The run 2027-01-08 of cron/report has no record")
	o.prints(job, "ran")
}

// The console and the commands each have the rules, so this compares them.
func writerDescribesItsRecord(o *operator) {
	const described = `{"record":{"job":"tasks/1","label":"a <b>marker\u202e","purpose":"It\ncounts.","removal":"It <i>forgets."}}`
	const label = `a <b>marker\u202e on tasks/1`
	for _, name := range []string{"tasks/1/.done/0123abcd", "tasks/1/.started/id/0.0.0"} {
		o.sh("highwater acquire " + name + " --ttl 1h --metadata '" + described + "'")
		o.prints("highwater get "+name, label)
		o.visit("tab=leases&prefix=" + name)
		o.see("#leases", label)
		o.click("#leases th a")
		o.see("#summary", "This is "+label)
		o.see("#lease .note", `It\u000acounts.`)
		o.see("#history h2", "History")
		o.see("#revoke", "Revoke")
		o.miss("main", "No run is recorded")
		o.click("#revoke")
		o.see("#dialog", "Remove "+label+"?")
		o.see("#dialog", "It <i>forgets.")
		o.click("#cancel")
	}
	o.visitResource("tasks/1")
	o.see("#runs", "Its workers keep 1 record here")
	o.miss("#runs", "recorded run")

	for name, metadata := range map[string]string{
		"tasks/2/.done/0123abcd": `{"token":7}`,
		"tasks/2/.null":          `{"record":null}`,
		"tasks/2/.typed":         `{"record":{"job":"tasks/2","label":"l","purpose":"p","removal":1}}`,
		"tasks/2/.foreign":       described,
		"tasks/1/plain":          described,
	} {
		o.sh("highwater acquire " + name + " --ttl 1h --holder own --metadata '" + metadata + "'")
		o.prints("highwater get "+name, "Z\n") // no remark follows the time
		o.visitResource(name)
		o.see("#lease", "holder own")
		o.see("#history h2", "Holders")
		o.see("#revoke", "Revoke")
	}
}

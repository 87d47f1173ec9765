//go:build unix

package files_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestMain(m *testing.M) {
	if os.Getenv("FILES_TEST_WRITER") != "" {
		writer()
	}
	os.Exit(m.Run())
}

// writer is a child process. It prints a line once the guard has admitted its token, and writes when it reads a line.
func writer() {
	ctx, resource := context.Background(), os.Args[2]
	d, err := files.Open(os.Args[1])
	if err == nil {
		var n int64
		fmt.Sscan(os.Args[3], &n)
		ctx = fence.WithToken(ctx, fence.Token{Resource: resource, Number: n, Holder: "process"})
		err = d.Update(ctx, resource, func(f *files.File) error {
			fmt.Println("in")
			if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
				return err
			}
			return f.Replace(strings.NewReader(os.Args[3]))
		})
	}
	fmt.Println("end:", err)
	os.Exit(0)
}

type process struct {
	cmd *exec.Cmd
	in  interface{ Write([]byte) (int, error) }
	out *bufio.Reader
}

func startWriter(t *testing.T, dir, resource, number string) process {
	t.Helper()
	cmd := exec.Command(os.Args[0], dir, resource, number)
	cmd.Env = append(os.Environ(), "FILES_TEST_WRITER=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close() // makes a waiting writer exit
		cmd.Wait()
	})
	return process{cmd, in, bufio.NewReader(out)}
}

func (p process) line(t *testing.T) string {
	t.Helper()
	s, err := p.out.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(s)
}

const invoice = "invoices/B-1042"

func guarded(t *testing.T) (*files.Dir, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "guarded")
	if err := files.Install(dir); err != nil {
		t.Fatal(err)
	}
	d, err := files.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return d, dir
}

func with(number int64, holder string) context.Context {
	return fence.WithToken(context.Background(), fence.Token{Resource: invoice, Number: number, Holder: holder})
}

func want(t *testing.T, d *files.Dir, content string, mark int64) {
	t.Helper()
	got, err := d.Read(invoice)
	if err != nil || string(got) != content {
		t.Errorf("content %q, %v; want %q", got, err, content)
	}
	if m, err := d.Mark(invoice); err != nil || m.Number != mark {
		t.Errorf("mark %d, %v; want %d", m.Number, err, mark)
	}
}

func TestLateWritesAreRejected(t *testing.T) {
	d, dir := guarded(t)
	a, b := with(41, "a"), with(42, "b")
	must(t, d.Write(a, invoice, []byte("a")))
	must(t, d.Seal(b))
	err := d.Write(a, invoice, []byte("late"))
	var stale *fence.StaleTokenError
	if !errors.As(err, &stale) || stale.Token != 41 || stale.HighWater != 42 || stale.Resource != invoice {
		t.Errorf("late: %v", err)
	}
	if a.Err() == nil || b.Err() != nil {
		t.Error("the late holder's context, and no other, must have ended")
	}
	want(t, d, "a", 42)
	for range 3 {
		must(t, d.Write(b, invoice, []byte("b")))
	}
	if err := d.Write(context.Background(), invoice, []byte("none")); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("without a token: %v", err)
	}
	if err := d.Write(with(42, "c"), invoice, []byte("c")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("another holder: %v", err)
	}
	must(t, d.Remove(b, invoice))
	want(t, d, "", 42)
	if err := d.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("late, after the file was removed: %v", err)
	}
	// The mark is on disk, so it also applies to a new process.
	again, err := files.Open(dir)
	must(t, err)
	if err := again.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("late, in a new process: %v", err)
	}
	want(t, again, "", 42)
}

func TestNewerWaitsForOlder(t *testing.T) {
	d, dir := guarded(t)
	older := startWriter(t, dir, invoice, "41")
	if got := older.line(t); got != "in" {
		t.Fatal(got)
	}
	must(t, d.Write(fence.WithToken(context.Background(), fence.Token{Resource: "other", Number: 7}), "other", []byte("meanwhile")))
	newer := make(chan error, 1)
	go func() { newer <- d.Write(with(42, "b"), invoice, []byte("b")) }()
	select {
	case err := <-newer:
		t.Fatalf("the newer one did not wait: %v", err)
	default:
	}
	fmt.Fprintln(older.in)
	if got := older.line(t); got != "end: <nil>" {
		t.Error(got)
	}
	must(t, <-newer)
	want(t, d, "b", 42)
}

// A goroutine that outlives the update's function must not write once a newer token can be admitted.
func TestFileCannotBeChangedAfterItsUpdate(t *testing.T) {
	d, _ := guarded(t)
	var kept *files.File
	content, source := io.Pipe()
	begun, replaced, updated := make(chan struct{}), make(chan error, 1), make(chan error, 1)
	go func() {
		updated <- d.Update(with(41, "a"), invoice, func(f *files.File) error {
			kept = f
			go func() { replaced <- f.Replace(content) }()
			defer close(begun)
			_, err := io.WriteString(source, "a") // returns once Replace has read it
			return err
		})
	}()
	<-begun
	ctx, cancel := context.WithCancelCause(with(42, "b"))
	cancel(fence.ErrBusy)
	if err := d.Seal(ctx); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("while an older writer is writing: %v", err)
	}
	source.Close()
	must(t, errors.Join(<-replaced, <-updated))
	must(t, d.Seal(with(42, "b")))
	if kept.Replace(strings.NewReader("late")) == nil || kept.Remove() == nil {
		t.Error("a late change was accepted")
	}
	want(t, d, "a", 42)
}

func TestOpenOlderWriteMakesTheGuardBusy(t *testing.T) {
	d, dir := guarded(t)
	older := startWriter(t, dir, invoice, "41")
	if got := older.line(t); got != "in" {
		t.Fatal(got)
	}
	ctx, cancel := context.WithCancelCause(with(42, "b"))
	cancel(fence.ErrBusy) // as the lock timeout does
	if err := d.Write(ctx, invoice, []byte("b")); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("during an older write: %v", err)
	}
	want(t, d, "", 41)
}

func TestCrashBetweenMarkAndData(t *testing.T) {
	d, dir := guarded(t)
	must(t, d.Write(with(41, "a"), invoice, []byte("a")))
	p := startWriter(t, dir, invoice, "42")
	if got := p.line(t); got != "in" {
		t.Fatal(got)
	}
	must(t, p.cmd.Process.Signal(syscall.SIGKILL))
	p.cmd.Wait()
	want(t, d, "a", 42)
	if err := d.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("late, after the newer one died: %v", err)
	}
	must(t, d.Write(with(42, "process"), invoice, []byte("42")))
	want(t, d, "42", 42)
}

func TestConcurrentWritersAreOrderedByToken(t *testing.T) {
	d, _ := guarded(t)
	var all sync.WaitGroup
	for n := int64(1); n <= 30; n++ {
		for range 2 {
			all.Go(func() {
				err := d.Update(with(n, ""), invoice, func(f *files.File) error {
					before, err := f.Read()
					if err != nil {
						return err
					}
					var last int64
					fmt.Sscan(string(before), &last)
					if last > n {
						t.Errorf("%d was admitted after %d had written", n, last)
					}
					return f.Replace(strings.NewReader(fmt.Sprint(n)))
				})
				if err != nil && !errors.Is(err, fence.ErrFenced) {
					t.Error(err)
				}
			})
		}
	}
	all.Wait()
	want(t, d, "30", 30)
}

func TestInvalidTokensAndNamesAreRejected(t *testing.T) {
	d, _ := guarded(t)
	for _, n := range []int64{0, -1, int64(lease.MaxToken) + 1, 1<<63 - 1} {
		if err := d.Write(with(n, ""), invoice, nil); !errors.Is(err, lease.ErrBadRequest) || !strings.Contains(err.Error(), "token") {
			t.Errorf("%d: %v", n, err)
		}
	}
	want(t, d, "", 0)
	for _, name := range []string{"", "../escape", "a//b", "a/./b", "a\nb", "a/", "\xff", strings.Repeat("x", lease.MaxName+1)} {
		ctx := fence.WithToken(context.Background(), fence.Token{Resource: name, Number: 1})
		if err := d.Write(ctx, name, nil); !errors.Is(err, lease.ErrBadRequest) {
			t.Errorf("%q: %v", name, err)
		}
	}
	// Names that differ in a byte are different files.
	names := []string{"B-1", "b-1", "B-1 ", "B%2D1", "caf\u00e9", "cafe\u0301", "a/b", "a%2Fb", ".a", "a.", "it's \"x\" {y} $(z) ~", "a", "a~",
		strings.Repeat("y", lease.MaxName), strings.Repeat("y", lease.MaxName-1) + "z", strings.Repeat("y", 300)}
	for i, name := range names {
		ctx := fence.WithToken(context.Background(), fence.Token{Resource: name, Number: int64(i + 1)})
		must(t, d.Write(ctx, name, []byte(name)))
	}
	for i, name := range names {
		content, err := d.Read(name)
		m, err2 := d.Mark(name)
		if err != nil || err2 != nil || string(content) != name || m.Number != int64(i+1) {
			t.Errorf("%q: %q, mark %d, %v, %v", name, content, m.Number, err, err2)
		}
	}
}

func TestRaiseRejectsLowerTokens(t *testing.T) {
	d, dir := guarded(t)
	must(t, d.Write(with(41, "a"), invoice, []byte("a")))
	n, err := d.Raise(context.Background(), "", 50)
	if err != nil || n != 1 {
		t.Errorf("raised %d, %v", n, err)
	}
	if n, err := d.Raise(context.Background(), invoice, 45); err != nil || n != 0 {
		t.Errorf("lowered %d, %v", n, err)
	}
	for _, name := range []string{invoice, "never/seen"} {
		ctx := fence.WithToken(context.Background(), fence.Token{Resource: name, Number: 49})
		if err := d.Write(ctx, name, nil); !errors.Is(err, fence.ErrFenced) {
			t.Errorf("%s below the raised mark: %v", name, err)
		}
	}
	// The first holder to present a raised mark's token owns it.
	must(t, d.Write(with(50, "b"), invoice, []byte("b")))
	if err := d.Write(with(50, "c"), invoice, nil); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("a second holder of a raised mark: %v", err)
	}
	if n, err := d.Raise(context.Background(), invoice, 60); err != nil || n != 1 {
		t.Errorf("raised %d, %v", n, err)
	}
	s, err := files.Status(dir)
	if err != nil || s.Highest != 60 || s.Least != 50 || s.Marks != 1 || s.Level != fence.LevelWhilePrivileges {
		t.Errorf("%+v, %v", s, err)
	}
	for _, to := range []lease.Token{0, lease.MaxToken + 1} {
		if _, err := d.Raise(context.Background(), "", to); !errors.Is(err, lease.ErrBadRequest) {
			t.Errorf("to %d: %v", to, err)
		}
	}
}

func TestInstallRejectsUnsafeDirectories(t *testing.T) {
	_, dir := guarded(t)
	must(t, files.Install(dir))
	must(t, os.Chmod(dir, 0o777))
	if err := files.Install(dir); !errors.Is(err, lease.ErrBadRequest) || !strings.Contains(err.Error(), "chmod 700") {
		t.Errorf("a directory for all: %v", err)
	}
	if s, err := files.Status(dir); err != nil || s.Level != fence.LevelNone {
		t.Errorf("%+v, %v", s, err)
	}
	full := t.TempDir()
	must(t, os.Chmod(full, 0o700))
	must(t, os.WriteFile(filepath.Join(full, "x"), nil, 0o600))
	if err := files.Install(full); !errors.Is(err, lease.ErrBadRequest) || !strings.Contains(err.Error(), `"x"`) {
		t.Errorf("a directory with files: %v", err)
	}
	if _, err := files.Open(full); err != files.ErrNotInstalled {
		t.Errorf("no guarded directory: %v", err)
	}
}

func TestInstallCompletesOnlyAnInterruptedInstall(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Chmod(dir, 0o700))
	must(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	must(t, os.Mkdir(filepath.Join(dir, "marks"), 0o700))
	must(t, files.Install(dir))
	d, err := files.Open(dir)
	must(t, err)
	must(t, d.Write(with(41, "a"), invoice, []byte("a")))
	// Without the minimum mark, the directory accepts neither writes nor an install.
	must(t, os.Remove(filepath.Join(dir, "fence.json")))
	if err := d.Write(with(42, "a"), invoice, []byte("b")); !errors.Is(err, files.ErrNotInstalled) {
		t.Errorf("written without a minimum mark: %v", err)
	}
	if err := files.Install(dir); !errors.Is(err, lease.ErrBadRequest) || !strings.Contains(err.Error(), `"data"`) {
		t.Errorf("installed over marks: %v", err)
	}
}

func TestFilesArePrivateAndACopyKeepsTheMarks(t *testing.T) {
	d, dir := guarded(t)
	if _, err := d.Raise(t.Context(), "", 40); err != nil {
		t.Fatal(err)
	}
	must(t, d.Write(with(42, "b"), invoice, []byte("b")))
	must(t, filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
	to := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(to, os.DirFS(dir)))
	again, err := files.Open(to)
	must(t, err)
	if err := again.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("late, in the copy: %v", err)
	}
	late := fence.WithToken(t.Context(), fence.Token{Resource: "new", Number: 39})
	if err := again.Write(late, "new", nil); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("below the minimum mark, in the copy: %v", err)
	}
	want(t, again, "b", 42)
}

func TestWritableSubdirectoryBreaksTheGuard(t *testing.T) {
	_, dir := guarded(t)
	data := filepath.Join(dir, "data")
	for _, c := range []struct {
		dir, data os.FileMode
		want      fence.Level
	}{
		{0o755, 0o700, fence.LevelWhilePrivileges}, {0o700, 0o777, fence.LevelWhilePrivileges}, {0o755, 0o777, fence.LevelNone}, {0o710, 0o770, fence.LevelNone},
	} {
		must(t, errors.Join(os.Chmod(dir, c.dir), os.Chmod(data, c.data)))
		if s, err := files.Status(dir); err != nil || s.Level != c.want {
			t.Errorf("%o, %o: %s, %v, want %s", c.dir, c.data, s.Level, err, c.want)
		}
	}
}

func TestStatusSaysThatOnlyTheOwnerCanReadInAnOpenDirectory(t *testing.T) {
	d, dir := guarded(t)
	must(t, os.Chmod(dir, 0o755))
	must(t, d.Write(with(41, "a"), invoice, []byte("a")))
	file, err := os.Stat(filepath.Join(dir, "data", "invoices%2FB-1042"))
	must(t, err)
	s, err := files.Status(dir)
	must(t, err)
	if file.Mode() != 0o600 || !strings.Contains(fmt.Sprint(s.Findings), "readable only by the owner") {
		t.Errorf("the file has mode %v, and Status found %v; want both to allow only the owner", file.Mode(), s.Findings)
	}
}

func TestHardLinkedTemporaryFileIsNotOverwritten(t *testing.T) {
	d, dir := guarded(t)
	temp := filepath.Join(dir, "data", ".new-invoices%2FB-1042")
	backup := filepath.Join(t.TempDir(), "backup")
	must(t, os.WriteFile(temp, []byte("half"), 0o600))
	must(t, os.Link(temp, backup))
	must(t, d.Write(with(41, "a"), invoice, []byte("a")))
	if got, err := os.ReadFile(backup); err != nil || string(got) != "half" {
		t.Errorf("the backup is %q, %v", got, err)
	}
	want(t, d, "a", 41)
}

func TestCorruptMarkRejectsEveryToken(t *testing.T) {
	d, dir := guarded(t)
	must(t, d.Write(with(42, "b"), invoice, []byte("b")))
	marks, err := filepath.Glob(filepath.Join(dir, "marks", "*"))
	if err != nil || len(marks) != 1 {
		t.Fatal(marks, err)
	}
	_, err = d.Raise(context.Background(), "other", 7)
	must(t, err)
	for _, corrupt := range []string{`{"token":`, `{"resource":"invoices/B-1042","tokem":42}`, ""} {
		must(t, os.WriteFile(marks[0], []byte(corrupt), 0o600))
		if err := d.Write(with(41, "a"), invoice, []byte("late")); err == nil {
			t.Errorf("%q: a write passed a corrupt mark", corrupt)
		}
		if s, err := files.Status(dir); err != nil || len(s.Findings) != 2 {
			t.Errorf("%q: %+v, %v", corrupt, s, err)
		}
		// A floor that omitted this mark would be too low.
		if floor, err := d.Floor(); err == nil {
			t.Errorf("%q: the floor is %d", corrupt, floor)
		}
		// Replacing the mark might lower it.
		if n, err := d.Raise(context.Background(), invoice, 41); err == nil {
			t.Errorf("%q: raised %d corrupt marks", corrupt, n)
		}
	}
	// The documented repair.
	if n, err := d.Raise(context.Background(), "", 43); err != nil || n != 1 {
		t.Errorf("raised %d, %v", n, err)
	}
	must(t, os.Remove(marks[0]))
	if err := d.Write(with(42, "b"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("a token from before the corruption: %v", err)
	}
	must(t, d.Write(with(43, "c"), invoice, []byte("c")))
	if floor, err := d.Floor(); err != nil || floor != 43 {
		t.Errorf("the floor is %d, %v", floor, err)
	}
}

func TestGuardPassesTheConformanceCheck(t *testing.T) {
	_, dir := guarded(t)
	p, err := files.Probe(dir)
	must(t, err)
	report, err := conform.Run(context.Background(), p, &guardtest.Authority{Last: 1 << 48}, conform.Options{Target: "file:" + dir, Resource: "fence-verify",
		Restart: func(context.Context) error { return nil }}) // there is no server
	must(t, err)
	if !report.Holds {
		var text bytes.Buffer
		report.WriteText(&text)
		t.Error(text.String())
	}
	must(t, p.Close())
	for _, folder := range []string{"data", "marks"} {
		if left, err := os.ReadDir(filepath.Join(dir, folder)); err != nil || len(left) > 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	}
}

// BenchmarkCostFiles compares a guarded write with an equally durable replacement of a file.
func BenchmarkCostFiles(b *testing.B) {
	dir := filepath.Join(b.TempDir(), "guarded")
	if err := files.Install(dir); err != nil {
		b.Fatal(err)
	}
	d, err := files.Open(dir)
	if err != nil {
		b.Fatal(err)
	}
	ctx, plain := with(42, "b"), b.TempDir()
	cost.Compare(b, 1, func() error {
		temp := filepath.Join(plain, ".new")
		f, err := os.Create(temp)
		if err != nil {
			return err
		}
		_, err = f.WriteString("107")
		if err = errors.Join(err, f.Sync(), f.Close(), os.Rename(temp, filepath.Join(plain, "invoice"))); err != nil {
			return err
		}
		parent, err := os.Open(plain)
		if err != nil {
			return err
		}
		return errors.Join(parent.Sync(), parent.Close())
	}, func() error { return d.Write(ctx, invoice, []byte("107")) })
}

var must = testkit.Must

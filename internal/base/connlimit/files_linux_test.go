package connlimit

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

const fewFiles = 128

// lowerFileLimit changes the whole process, so its tests must not be parallel.
func lowerFileLimit(t *testing.T) {
	t.Helper()
	var before unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: fewFiles, Max: before.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Setrlimit(unix.RLIMIT_NOFILE, &before) })
}

// takeClientFiles opens files until only those are free that are kept. It returns the first.
func takeClientFiles(t *testing.T) *os.File {
	t.Helper()
	return takeFilesBelow(t, fewFiles-kept(fewFiles))
}

func takeFilesBelow(t *testing.T, number uint64) *os.File {
	t.Helper()
	var files []*os.File
	for {
		file, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = file.Close() })
		if files = append(files, file); uint64(file.Fd()) >= number-1 {
			return files[0]
		}
	}
}

func wantRefusal(t *testing.T, l *Listener) {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	go func() {
		_, _ = client.Read(make([]byte, 1)) // it ends with the refusal
		_ = l.Close()
	}()
	if server, err := l.Accept(); err == nil {
		_ = server.Close()
		t.Error("a connection has got one of the last files")
	}
}

func TestWrappedConnectionTakesNoFileThatIsKept(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	l := New(wrapping{tcp.Listener}, nil)
	lowerFileLimit(t)
	dial(t, l) // there is still room
	takeClientFiles(t)
	wantRefusal(t, l)
}

// A failed probe may restart the member. But most kept files stay for the log.
func TestSidePortGetsAFewOfTheKeptFiles(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	l := NewSide(tcp.Listener, nil)
	lowerFileLimit(t)
	takeClientFiles(t)
	admitted := func() bool { return l.admit(dial(t, tcp.Listener).server) != nil }
	for i := range 2 {
		if !admitted() {
			t.Fatalf("probe %d is refused", i+1)
		}
	}
	if admitted() {
		t.Error("a third connection has got a kept file")
	}
}

func TestSidePortTakesNoneOfTheLastFiles(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	lowerFileLimit(t)
	takeFilesBelow(t, fewFiles-kept(fewFiles)/2)
	wantRefusal(t, NewSide(tcp.Listener, nil))
}

// closing stands for another goroutine, which closes a file just after an accept.
type closing struct {
	net.Listener
	file *os.File
}

func (l closing) Accept() (net.Conn, error) {
	defer l.file.Close()
	return l.Listener.Accept()
}

func TestFileThatClosesDoesNotHideAWrappedConnection(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	lowerFileLimit(t)
	wantRefusal(t, New(wrapping{closing{tcp.Listener, takeClientFiles(t)}}, nil))
}

// After a peak of the host, its files may have all kept numbers, while many lower ones are free.
func TestCheckOfAWrappedConnectionLeavesTheFreeFiles(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	lowerFileLimit(t)
	takeKeptFiles(t)
	var checking sync.WaitGroup
	defer checking.Wait()
	var done atomic.Bool
	checking.Go(func() {
		defer done.Store(true)
		for range 2000 {
			filesRunLow(nil, tcp.Addr())
		}
	})
	for !done.Load() {
		file, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatalf("the log could not open its next file: %v", err)
		}
		_ = file.Close()
	}
}

// takeKeptFiles opens files with all numbers that are kept.
func takeKeptFiles(t *testing.T) {
	t.Helper()
	file, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for range kept(fewFiles) {
		number, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, int(fewFiles-kept(fewFiles)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(number) })
	}
}

// A client that leaves frees a low number. The check of the next one must not visit all connections above it.
func TestCheckOfAWrappedConnectionCostsNoMoreWithManyFiles(t *testing.T) {
	const many = 16 * maxKept
	if fileLimit() < 2*many {
		t.Skip("this process may open too few files")
	}
	cost := func() (visits int) {
		limit := fileLimit()
		nextNumber(limit, os.DevNull, func(number uint64) bool {
			visits++
			return number != limit-maxKept && isFree(number) // a kept number is taken, so it counts
		})
		return visits
	}
	before := cost()
	gap, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	for range many {
		number, err := unix.FcntlInt(gap.Fd(), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(number) })
	}
	_ = gap.Close()
	if after := cost(); after > before {
		t.Errorf("a check visits %d numbers with %d open files, and %d without them", after, many, before)
	}
}

// The check must not poll the host's files: that can take an event away, or hang. Here it shows
// in files that are open, although poll calls them invalid.
func TestCheckOfAWrappedConnectionPollsNoFile(t *testing.T) {
	tcp, _ := listen(t, MaxOpen)
	lowerFileLimit(t)
	first := takeClientFiles(t)
	number, err := unix.Open(".", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(number)
	_ = first.Close()
	if !filesRunLow(nil, tcp.Addr()).low {
		t.Error("an open file counts as free")
	}
}

func TestUsualCheckOfAWrappedConnectionVisitsFewNumbers(t *testing.T) {
	visits := 0
	nextNumber(1<<20, os.DevNull, func(uint64) bool { visits++; return true })
	if visits > 32 {
		t.Errorf("it visits %d numbers", visits)
	}
}

func TestFreeFilesAreCountedWithoutDevNull(t *testing.T) {
	lowerFileLimit(t)
	if number, ok := nextNumber(fewFiles, "missing", isFree); !ok || number >= kept(fewFiles) {
		t.Errorf("with many free files, the next number is %d, known: %v", number, ok)
	}
	takeKeptFiles(t)
	if number, ok := nextNumber(fewFiles, "missing", isFree); !ok || number != fewFiles {
		t.Errorf("with few free files, the next number is %d, known: %v", number, ok)
	}
}

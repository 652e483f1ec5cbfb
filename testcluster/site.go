package testcluster

import (
	"database/sql"
	"fmt"
	"path"
	"path/filepath"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

const modulePath = "github.com/raftlock/raftlock/"

// site is the place of a step in the service's code. The zero site stands for any.
type site struct {
	name  string    // of the store's method, or of the SQL operation
	lines [3]string // the innermost callers in the service, as file:line
	dirs  [3]string // of their files
	// minor marks a step that only prepares the service's own, such as a token check of fence.DB.
	// Faults do not aim at it.
	minor bool
	// inLibrary marks a call from a library's own goroutine, whose lines are not those of the service.
	inLibrary bool
}

// String has all lines, so that two sites never look the same in a message.
func (s site) String() string {
	lines := slices.DeleteFunc(s.lines[:], func(line string) bool { return line == "" })
	return fmt.Sprintf("%s (%s)", s.name, strings.Join(lines, ", from "))
}

// brief has at most two lines, to keep the timeline narrow.
func (s site) brief() string {
	s.lines[2] = ""
	return s.String()
}

// place is like brief, without the operation.
func (s site) place() string {
	if s.lines[1] == "" {
		return s.lines[0]
	}
	return fmt.Sprintf("%s (from %s)", s.lines[0], s.lines[1])
}

// callStack identifies a site before its frames are resolved.
type callStack struct {
	operation string // empty for Step
	callers   [48]uintptr
}

// siteCache resolves each call stack once.
type siteCache struct {
	home  string // the directory of the test's file
	sites sync.Map
}

// here returns the site from which its caller was called.
func (c *siteCache) here(operation string) site {
	stack := callStack{operation: operation}
	n := runtime.Callers(3, stack.callers[:])
	if known, ok := c.sites.Load(stack); ok {
		return known.(site)
	}
	var frames []runtime.Frame
	for all, more := runtime.CallersFrames(stack.callers[:n]), true; more; {
		var frame runtime.Frame
		frame, more = all.Next()
		frames = append(frames, frame)
	}
	found := siteOf(operation, frames).seenFrom(c.home)
	c.sites.Store(stack, found)
	return found
}

func siteOf(operation string, frames []runtime.Frame) site {
	s := site{name: operation, minor: operation == sqldriver.Begin || operation != "" && madeByFence(frames)}
	if operation == "" {
		frames = withoutHook(frames)
		_, s.name, _ = strings.Cut(path.Base(frames[0].Function), ".")
	}
	s.inLibrary = !slices.ContainsFunc(frames, inService)
	if !s.inLibrary {
		frames = slices.DeleteFunc(frames, func(f runtime.Frame) bool { return !inService(f) })
	}
	for i, f := range frames[:min(len(frames), len(s.lines))] {
		s.dirs[i], s.lines[i] = path.Dir(f.File), fmt.Sprint(path.Base(f.File), ":", f.Line)
	}
	return s
}

// seenFrom turns the names of files into paths from home, so that files of one name differ.
// A library's file gets the name of its directory.
func (s site) seenFrom(home string) site {
	for i, dir := range s.dirs {
		if dir == "" {
			break
		}
		if s.inLibrary {
			dir = path.Base(dir)
		} else if relative, err := filepath.Rel(home, dir); err == nil {
			dir = filepath.ToSlash(relative)
		}
		s.lines[i] = path.Join(dir, s.lines[i])
	}
	return s
}

// madeByFence reports whether package fence is the caller of database/sql, or of pgx.
func madeByFence(frames []runtime.Frame) bool {
	for i := 1; i < len(frames); i++ {
		inFence := inPackageOf[fence.DB](frames[i].Function)
		callsSQL := inPackageOf[sql.DB](frames[i-1].Function) && !inPackageOf[sql.DB](frames[i].Function)
		if inFence || callsSQL || inService(frames[i]) {
			return inFence
		}
	}
	return false
}

func inPackageOf[T any](function string) bool {
	return strings.HasPrefix(function, reflect.TypeFor[T]().PkgPath()+".")
}

// withoutHook is for a Step in a hook, which the service reaches through a library. It drops the
// frames up to the library's entry point. If the hook calls Step through a helper, that one stays,
// because the stack looks the same for a store's method under a retry library.
func withoutHook(frames []runtime.Frame) []runtime.Frame {
	library := slices.IndexFunc(frames, func(f runtime.Frame) bool { return !inService(f) })
	if library != 1 && library != 2 {
		return frames
	}
	for i := library; i < len(frames) && !inRaftlock(frames[i]); i++ {
		if inService(frames[i]) {
			return slices.Concat(frames[:library-1], frames[i-1:])
		}
	}
	return frames
}

// inService reports whether a frame is neither of Go, nor of raftlock, nor of another dependency.
func inService(f runtime.Frame) bool {
	return !inRaftlock(f) && !inStandardLibrary(f.File) && !strings.Contains(f.File, "@v") && !strings.Contains(f.File, "/vendor/")
}

func inRaftlock(f runtime.Frame) bool {
	return strings.HasPrefix(f.Function, modulePath) && !strings.HasPrefix(f.Function, modulePath+"examples/") && !strings.HasSuffix(f.File, "_test.go")
}

func inStandardLibrary(file string) bool {
	pc := reflect.ValueOf(runtime.GC).Pointer()
	known, _ := runtime.FuncForPC(pc).FileLine(pc)
	if root := path.Dir(path.Dir(known)); root != "." {
		return strings.HasPrefix(file, root+"/")
	}
	// With -trimpath, a file's name begins with its import path.
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasPrefix(file, info.Main.Path+"/") {
		return false
	}
	first, _, _ := strings.Cut(file, "/")
	return !strings.Contains(first, ".")
}

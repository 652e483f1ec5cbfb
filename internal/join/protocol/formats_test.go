package protocol

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedMessagesAreReadAndWritten(t *testing.T) {
	released.Each(t, "message-*.json", func(t *testing.T, file string) {
		if !bytes.HasPrefix(released.Read(t, file), []byte(MessagePrefix)) {
			t.Error("the sample would be taken for a member's hello")
		}
		if written := released.RoundTrip(t, file, new(Message)); !bytes.HasPrefix(written, []byte(`{"instance":`)) {
			t.Errorf("a release would take %s for a member's hello", written)
		}
	})
}

func TestWordsOfProtocol2(t *testing.T) {
	got := fmt.Sprintf("%s %s %s %s %c %c", StepAsk, StepPromise, StepChoose, StepInstall, backupPart, backupEnd)
	if got != "ask promise choose install p e" {
		t.Errorf("the steps of a recovery, and the frames of a backup, are %q", got)
	}
}

// These keys are newer than the last release's samples.
func TestDatedLogsAreReadAndWritten(t *testing.T) {
	var m Message
	released.RoundTrip(t, "testdata/dated-logs.json", &m)
	if s := m.Plan.Survivors[0]; !s.NoVoter || s.LongestTTL != time.Minute || s.LastWrite.IsZero() || !m.Remains.Log.LastWrite.Equal(s.LastWrite) {
		t.Errorf("it reads %+v and %+v", s, m.Remains.Log)
	}
}

func TestGenerationsAreReadAndWritten(t *testing.T) {
	var m Message
	released.RoundTrip(t, "testdata/generations.json", &m)
	if m.From.RecordFormat != 2 || m.From.Generation != m.View.Arbiter.Generation || m.View.Arbiter.Names != 77 || !m.OtherGeneration {
		t.Errorf("it reads %+v and %+v", m.From, m.View.Arbiter)
	}
}

func TestDialbacksAndDrainsAreReadAndWritten(t *testing.T) {
	var m Message
	released.RoundTrip(t, "testdata/dialbacks.json", &m)
	if !m.From.Drains || !m.View.Dialled || !m.View.Undialable {
		t.Errorf("it reads %+v and %+v", m.From, m.View)
	}
}

func TestQuestionForCallsIsReadAndWritten(t *testing.T) {
	var m Message
	released.RoundTrip(t, "testdata/calls-version1.json", &m)
	if m.Calls != CallsVersion {
		t.Errorf("it reads version %d", m.Calls)
	}
}

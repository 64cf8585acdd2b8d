package management

import (
	"encoding/json"
	"fmt"
	"net/http"

	"warren/management/api"
)

// replyStream writes an api.Reply whose rows arrive in batches.
type replyStream struct {
	w       http.ResponseWriter
	started bool
}

// finish writes the last rows and the other fields.
func (s *replyStream) finish(reply api.Reply) {
	if !s.started {
		writeJSON(s.w, http.StatusOK, reply)
		return
	}
	s.sendRows(reply.Rows)
	reply.Rows = nil
	fields := encodeElements(reply)
	if len(fields) > 0 {
		fields = append([]byte(","), fields...)
	}
	s.write(fmt.Appendf(nil, "]%s}", fields))
}

// fail reports an error. Once the status is sent, only a broken response can show that the list is incomplete.
func (s *replyStream) fail(err error) {
	if s.started {
		panic(http.ErrAbortHandler)
	}
	code, apiErr := toAPIError(err)
	writeControlError(s.w, code, apiErr)
}

func (s *replyStream) sendRows(rows []api.Row) {
	if len(rows) == 0 {
		return
	}
	if s.started {
		s.write([]byte(","))
	} else {
		s.started = true
		s.w.Header().Set("Content-Type", "application/json")
		s.w.Header().Set("Cache-Control", "no-store")
		s.write([]byte(`{"rows":[`))
	}
	s.write(encodeElements(rows))
}

func (s *replyStream) write(b []byte) {
	if _, err := s.w.Write(b); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// encodeElements returns a JSON array or object without its brackets.
func encodeElements(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // the server logs it, and breaks the response
	}
	return b[1 : len(b)-1]
}

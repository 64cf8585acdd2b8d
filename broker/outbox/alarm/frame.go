package alarm

import (
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// encodeFrame returns a peer.FrameAlarm. The resources follow the text, where older nodes stop reading.
func encodeFrame(alarm mq.Alarm) []byte {
	frame := fields.AppendString([]byte{peer.FrameAlarm}, alarm.Text)
	frame = fields.AppendBool(frame, alarm.Memory)
	return fields.AppendBool(frame, alarm.Disk)
}

// decodeFrame reads what follows the kind of a peer.FrameAlarm. The caller checks p.Err.
func decodeFrame(p *fields.Reader) mq.Alarm {
	text := p.Text()
	if !p.More() {
		return mq.AlarmOfOlderNode(text)
	}
	return mq.Alarm{Text: text, Memory: p.Bool(), Disk: p.Bool()}
}

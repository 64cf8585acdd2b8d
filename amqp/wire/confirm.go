package wire

// ConfirmSelect turns on publisher confirms (RabbitMQ).
type ConfirmSelect struct {
	NoWait bool
}

func (ConfirmSelect) ID() (class, method uint16) { return 85, 10 }

func (m *ConfirmSelect) decode(d *decoder) {
	d.bits(&m.NoWait)
}

func (m ConfirmSelect) append(dst []byte) []byte {
	return appendBits(dst, m.NoWait)
}

// ConfirmSelectOk is the response to confirm.select (RabbitMQ).
type ConfirmSelectOk struct{ noArguments }

func (ConfirmSelectOk) ID() (class, method uint16) { return 85, 11 }

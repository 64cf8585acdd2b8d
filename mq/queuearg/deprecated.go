package queuearg

// Obeyed is the former name of Supported.
//
// Deprecated: Use Supported.
const Obeyed = Supported

// StreamObeys is the former name of StreamSupports.
//
// Deprecated: Use StreamSupports.
const StreamObeys = StreamSupports

// FitsStream is the former name of ValidForStream.
//
// Deprecated: Use ValidForStream.
func (r Row) FitsStream() bool { return r.ValidForStream() }

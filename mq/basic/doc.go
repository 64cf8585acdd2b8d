// Package basic encodes the message properties of AMQP 0-9-1: the property flags and the property list of a
// content header of class basic (§4.2.6.1).
//
// Its functions take encoded properties. To read those of a stored message, which may have another encoding,
// use package format.
package basic

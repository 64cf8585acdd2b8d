package client

import (
	"context"
	"fmt"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/fieldtable"
)

// Change applies a topology operation. If the server refuses it, the error is an *mq.Error and
// the channel is closed.
func (ch *Channel) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	switch o := op.(type) {
	case mq.QueueDeclare:
		ok, err := callIfValid[wire.QueueDeclareOk](ctx, ch, checkNames(o.Args, o.Name),
			&wire.QueueDeclare{Queue: o.Name, Passive: o.Passive, Durable: o.Durable, Exclusive: o.Exclusive, AutoDelete: o.AutoDelete, Arguments: o.Args})
		return mq.Reply{Queue: ok.Queue, Messages: ok.MessageCount, Consumers: ok.ConsumerCount}, err
	case mq.QueueDelete:
		ok, err := callIfValid[wire.QueueDeleteOk](ctx, ch, checkNames(nil, o.Name), &wire.QueueDelete{Queue: o.Name, IfUnused: o.IfUnused, IfEmpty: o.IfEmpty})
		return mq.Reply{Messages: ok.MessageCount}, err
	case mq.QueuePurge:
		ok, err := callIfValid[wire.QueuePurgeOk](ctx, ch, checkNames(nil, o.Name), &wire.QueuePurge{Queue: o.Name})
		return mq.Reply{Messages: ok.MessageCount}, err
	}
	return mq.Reply{}, ch.changeRouting(ctx, op)
}

// ChangeNoWait is like Change, but does not wait for the response to an ExchangeBind or ExchangeUnbind. If
// the server refuses such an operation, a later request fails.
func (ch *Channel) ChangeNoWait(ctx context.Context, op mq.Op) (err error) {
	switch o := op.(type) {
	case mq.ExchangeBind:
		if err = checkNames(o.Args, o.Destination, o.Source, o.RoutingKey); err == nil {
			ch.send(&wire.ExchangeBind{Destination: o.Destination, Source: o.Source, RoutingKey: o.RoutingKey, Arguments: o.Args, NoWait: true})
		}
	case mq.ExchangeUnbind:
		if err = checkNames(o.Args, o.Destination, o.Source, o.RoutingKey); err == nil {
			ch.send(&wire.ExchangeUnbind{Destination: o.Destination, Source: o.Source, RoutingKey: o.RoutingKey, Arguments: o.Args, NoWait: true})
		}
	default:
		_, err = ch.Change(ctx, op)
	}
	return err
}

func (ch *Channel) changeRouting(ctx context.Context, op mq.Op) (err error) {
	switch o := op.(type) {
	case mq.QueueBind:
		_, err = callIfValid[wire.QueueBindOk](ctx, ch, checkNames(o.Args, o.Queue, o.Exchange, o.RoutingKey),
			&wire.QueueBind{Queue: o.Queue, Exchange: o.Exchange, RoutingKey: o.RoutingKey, Arguments: o.Args})
	case mq.QueueUnbind:
		_, err = callIfValid[wire.QueueUnbindOk](ctx, ch, checkNames(o.Args, o.Queue, o.Exchange, o.RoutingKey),
			&wire.QueueUnbind{Queue: o.Queue, Exchange: o.Exchange, RoutingKey: o.RoutingKey, Arguments: o.Args})
	case mq.ExchangeDeclare:
		_, err = callIfValid[wire.ExchangeDeclareOk](ctx, ch, checkNames(o.Args, o.Name, o.Type), &wire.ExchangeDeclare{
			Exchange: o.Name, Type: o.Type, Passive: o.Passive, Durable: o.Durable, AutoDelete: o.AutoDelete, Internal: o.Internal, Arguments: o.Args,
		})
	case mq.ExchangeDelete:
		_, err = callIfValid[wire.ExchangeDeleteOk](ctx, ch, checkNames(nil, o.Name), &wire.ExchangeDelete{Exchange: o.Name, IfUnused: o.IfUnused})
	case mq.ExchangeBind:
		_, err = callIfValid[wire.ExchangeBindOk](ctx, ch, checkNames(o.Args, o.Destination, o.Source, o.RoutingKey),
			&wire.ExchangeBind{Destination: o.Destination, Source: o.Source, RoutingKey: o.RoutingKey, Arguments: o.Args})
	case mq.ExchangeUnbind:
		_, err = callIfValid[wire.ExchangeUnbindOk](ctx, ch, checkNames(o.Args, o.Destination, o.Source, o.RoutingKey),
			&wire.ExchangeUnbind{Destination: o.Destination, Source: o.Source, RoutingKey: o.RoutingKey, Arguments: o.Args})
	default:
		err = fmt.Errorf("unknown operation %T", op)
	}
	return err
}

// callIfValid returns validationErr if it is set, and otherwise performs call. The response is never nil.
func callIfValid[T any, Response interface {
	*T
	wire.Method
}](ctx context.Context, ch *Channel, validationErr error, request wire.Method) (Response, error) {
	if validationErr != nil {
		return new(T), validationErr
	}
	response, err := call[Response](ctx, ch, request)
	if err != nil {
		return new(T), err
	}
	return response, nil
}

// checkNames returns an error for names and arguments that the encoder would truncate.
func checkNames(args mq.Table, names ...string) error {
	for _, name := range names {
		if len(name) > fieldtable.ShortStringMax {
			return fmt.Errorf("the name %q is longer than %d bytes", name, fieldtable.ShortStringMax)
		}
	}
	return fieldtable.CheckLimits(args)
}

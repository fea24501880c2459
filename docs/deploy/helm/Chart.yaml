apiVersion: v2
name: holdfast
description: A durable, replicated job queue for NATS
version: 0.10.0
appVersion: 0.10.0

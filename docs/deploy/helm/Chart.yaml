apiVersion: v2
name: holdfast
description: A durable, replicated job queue for NATS
version: 0.9.0
appVersion: 0.9.0

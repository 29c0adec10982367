apiVersion: v2
name: kontiki
description: A replicated log and message queue
type: application
version: 0.2.0
appVersion: 0.2.0
keywords: [queue, log, messaging, raft]

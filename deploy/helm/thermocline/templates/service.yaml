apiVersion: v1
kind: Service
{{ include "thermocline.metadata" . }}
spec:
  clusterIP: None
  # Brokers must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{ include "thermocline.labels" . }}
  ports:
    - {name: kafka, port: 9092}
    - {name: http, port: 9644}

// The standard OTEL_* variables say where the spans and the metrics go.

import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { startNodeSdk } from "@opentelemetry/sdk-node";

// A bundle loads only Node's own modules by name, so only those can be instrumented.
export const telemetry = startNodeSdk({ instrumentations: [new HttpInstrumentation()] });

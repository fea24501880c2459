// The parts that all versions of the SDK's model interface share.

export interface CallOptions {
  prompt: { role: string; content: unknown }[];
  abortSignal?: AbortSignal;
  responseFormat?: { type: string };
}

export interface Part {
  type: string;
  id?: string;
  text?: string;
  delta?: string;
  [field: string]: unknown;
}

type TokenCount = number | { total?: number };

export interface Reply {
  content: Part[];
  finishReason?: string | { unified?: string; raw?: string };
  usage?: { inputTokens?: TokenCount; outputTokens?: TokenCount };
  warnings?: unknown;
  request?: unknown;
  response?: { id?: string; modelId?: string; timestamp?: Date };
}

export interface Model {
  readonly specificationVersion: string;
  readonly provider: string;
  readonly modelId: string;
  readonly supportedUrls: unknown;
  doGenerate(options: CallOptions): PromiseLike<Reply>;
  doStream(options: CallOptions): PromiseLike<{ stream: AsyncIterable<Part> }>;
}

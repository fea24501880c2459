/** One layer of middleware. It calls `next`, and returns that value. */
export type Layer<Subject, Value> = (subject: Subject, next: () => Promise<Value>) => Promise<Value>;

/** Calls `last` inside the layers of middleware, of which the first is outermost. */
export function through<Subject, Value>(
  layers: readonly Layer<Subject, Value>[],
  subject: Subject,
  last: () => Value | Promise<Value>,
): Promise<Value> {
  const enter = async (depth: number): Promise<Value> => {
    const layer = layers[depth];
    return layer ? layer(subject, () => enter(depth + 1)) : last();
  };
  return enter(0);
}

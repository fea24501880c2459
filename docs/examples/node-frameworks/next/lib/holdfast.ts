import { Holdfast } from "@holdfast-mq/client";

const shared = globalThis as { holdfast?: Holdfast };
export const holdfast = (shared.holdfast ??= new Holdfast());

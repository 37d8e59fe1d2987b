"use server";
// next.mjs provides `work`.
import { redirect } from "next/navigation";

export async function save(form) {
  const executions = await globalThis.work(`save ${form.get("item")}`);
  if (form.get("item").startsWith("moves-")) redirect("/moved");
  return `save ${executions}`;
}

export async function remove(row, form) {
  return `${row} ${await globalThis.work(`${row} ${form.get("item")}`)}`;
}

export async function publish(form) {
  return `publish ${await globalThis.work(`publish ${form.get("item")}`)}`;
}
